/** Remembers how much of a folder the user has seen, and how far down, for the way back from another folder. */
import { useEffect, useLayoutEffect, useState } from 'preact/hooks';

/** A slow browser draws this many rows without delay. */
export const ROWS_STEP = 200;
/** The places of the folders that were seen last. */
const PLACES_MAX = 100;

const places = new Map<string, { rows: number; top: number }>();

/** Returns the number of rows to show, and the function that changes it. @param isShown the rows are on the page */
export function usePlace(folder: string, isShown: boolean): readonly [number, (rows: number) => void] {
  const [place] = useState(() => places.get(folder) ?? { rows: ROWS_STEP, top: 0 });
  const [rows, setRows] = useState(place.rows);
  useEffect(() => {
    place.rows = rows;
    places.delete(folder);
    places.set(folder, place);
    for (const old of [...places.keys()].slice(0, -PLACES_MAX)) places.delete(old);
  }, [rows]);
  useLayoutEffect(() => {
    if (!isShown) return undefined;
    window.scrollTo(0, place.top);
    const remember = () => (place.top = window.scrollY);
    window.addEventListener('scroll', remember);
    return () => window.removeEventListener('scroll', remember);
  }, [isShown]);
  return [rows, setRows];
}
