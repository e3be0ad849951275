/**
 * Records that a library may hold sockets which nobody can close. gRPC cannot cancel a connection that is being opened,
 * so a silent server would keep a finished command alive for minutes.
 */

let possible = false;

export function expectStraySockets(): void {
  possible = true;
}

export function mayHaveStraySockets(): boolean {
  return possible;
}
