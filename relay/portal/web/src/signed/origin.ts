// Where a verified value comes from.

/** The intent that a value rests on, with the keys of its author that signed it. */
export interface Origin {
  digest: string;
  keys: string[];
}
