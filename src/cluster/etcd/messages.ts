/**
 * The methods of etcd's gRPC API that the client calls, and the fields that it uses. Only numbers and types are sent,
 * and those are the same in etcd 3.4 to 3.7 (api/etcdserverpb/rpc.proto in its source). A 64-bit integer is
 * decoded as text.
 */
import type { Buffer } from 'node:buffer';
import protobuf from 'protobufjs';

const MESSAGES = `syntax = "proto3";
  message Header { uint64 memberId = 2; int64 revision = 3; }
  message KeyValue { bytes key = 1; int64 createRevision = 2; int64 modRevision = 3; bytes value = 5; }
  message RangeRequest { bytes key = 1; bytes end = 2; int64 limit = 3; int64 revision = 4; bool countOnly = 9; }
  message RangeResponse { Header header = 1; repeated KeyValue kvs = 2; }
  message Put { bytes key = 1; bytes value = 2; int64 lease = 3; }
  message Delete { bytes key = 1; bytes end = 2; }
  message Operation { oneof kind { RangeRequest range = 1; Put put = 2; Delete delete = 3; } }
  message Result { RangeResponse range = 1; }
  enum Target { VERSION = 0; CREATE = 1; MOD = 2; }
  message Equality { Target target = 2; bytes key = 3; oneof expected { int64 createRevision = 5; int64 modRevision = 6; } }
  message TxnRequest { repeated Equality compare = 1; repeated Operation success = 2; }
  message TxnResponse { Header header = 1; bool succeeded = 2; repeated Result responses = 3; }
  message CompactRequest { int64 revision = 1; bool physical = 2; }
  message CompactResponse {}
  message NewWatch { bytes key = 1; bytes end = 2; int64 startRevision = 3; }
  message Event { enum Type { PUT = 0; DELETE = 1; } Type type = 1; KeyValue kv = 2; }
  message WatchRequest { NewWatch create = 1; }
  message WatchResponse {
    Header header = 1; bool created = 3; bool canceled = 4; int64 compactRevision = 5; string cancelReason = 6;
    repeated Event events = 11;
  }
  message LeaseGrantRequest { int64 ttl = 1; }
  message LeaseGrantResponse { int64 id = 2; int64 ttl = 3; }
  message LeaseKeepAliveRequest { int64 id = 1; }
  message LeaseKeepAliveResponse { int64 ttl = 3; }
  message LeaseRevokeRequest { int64 id = 1; }
  message LeaseRevokeResponse {}
  message LeaseTimeToLiveRequest { int64 id = 1; }
  message LeaseTimeToLiveResponse { int64 ttl = 3; }
  message Raised { uint64 memberId = 1; enum Type { NONE = 0; NOSPACE = 1; CORRUPT = 2; } Type alarm = 2; }
  message AlarmRequest { enum Action { GET = 0; DEACTIVATE = 2; } Action action = 1; uint64 memberId = 2; Raised.Type alarm = 3; }
  message AlarmResponse { repeated Raised alarms = 2; }
  message StatusRequest {}
  message StatusResponse {
    Header header = 1; string version = 2; int64 dbSize = 3; uint64 leader = 4; repeated string errors = 8;
    int64 dbSizeInUse = 9;
  }
  message DefragmentRequest {}
  message DefragmentResponse {}
  message MoveLeaderRequest { uint64 target = 1; }
  message MoveLeaderResponse {}
  message Member { uint64 id = 1; string name = 2; repeated string peerUrls = 3; repeated string clientUrls = 4; bool isLearner = 5; }
  message MemberListRequest {}
  message MemberListResponse { repeated Member members = 2; }
  message MemberAddRequest { repeated string peerUrls = 1; bool isLearner = 2; }
  message MemberAddResponse {}
  message MemberPromoteRequest { uint64 id = 1; }
  message MemberPromoteResponse {}
  message MemberUpdateRequest { uint64 id = 1; repeated string peerUrls = 2; }
  message MemberUpdateResponse {}
  message MemberRemoveRequest { uint64 id = 1; }
  message MemberRemoveResponse {}
  message AuthenticateRequest { string name = 1; string password = 2; }
  message AuthenticateResponse { string token = 2; }`;

export interface EtcdKeyValue {
  key: Buffer;
  createRevision: string;
  modRevision: string;
  value: Buffer;
}

export interface EtcdMember {
  id: string;
  /** The member's name. Empty until the member has started. */
  name: string;
  peerUrls: string[];
  clientUrls: string[];
  isLearner: boolean;
}

/** The response of each gRPC method, by the method's name. */
export interface Responses {
  'KV/Range': { header: { revision: string }; kvs: EtcdKeyValue[] };
  'KV/Txn': {
    header: { revision: string };
    succeeded: boolean;
    responses: { range: { kvs: EtcdKeyValue[] } | null }[];
  };
  'KV/Compact': object;
  'Watch/Watch': {
    header: { revision: string } | null;
    created: boolean;
    canceled: boolean;
    compactRevision: string;
    cancelReason: string;
    events: { type: 'PUT' | 'DELETE'; kv: EtcdKeyValue }[];
  };
  'Lease/LeaseGrant': { id: string; ttl: string };
  'Lease/LeaseKeepAlive': { ttl: string };
  'Lease/LeaseRevoke': object;
  'Lease/LeaseTimeToLive': { ttl: string };
  'Maintenance/Alarm': { alarms: { memberId: string; alarm: string | number }[] };
  'Maintenance/Status': {
    header: { memberId: string; revision: string };
    version: string;
    dbSize: string;
    dbSizeInUse: string;
    leader: string;
    /** The errors that the member reports. They include the alarms of all members. */
    errors: string[];
  };
  'Maintenance/Defragment': object;
  'Maintenance/MoveLeader': object;
  'Cluster/MemberList': { members: EtcdMember[] };
  'Cluster/MemberAdd': object;
  'Cluster/MemberPromote': object;
  'Cluster/MemberUpdate': object;
  'Cluster/MemberRemove': object;
  'Auth/Authenticate': { token: string };
}

export type Method = keyof Responses;

const { root } = protobuf.parse(MESSAGES);

/** Returns what gRPC needs to call a method: its path, the encoder of its requests and the decoder of its responses. */
export function describeGrpcMethod<M extends Method>(
  method: M,
): [string, (request: object) => Buffer, (bytes: Buffer) => Responses[M]] {
  const name = method.slice(method.indexOf('/') + 1);
  const request = root.lookupType(`${name}Request`);
  const response = root.lookupType(`${name}Response`);
  return [
    `/etcdserverpb.${method}`,
    (fields) => request.encode(request.fromObject(fields)).finish() as Buffer,
    (bytes) =>
      response.toObject(response.decode(bytes), { longs: String, enums: String, defaults: true }) as Responses[M],
  ];
}
