/** The oldest Node that runs Ostraka. package.json, bin/ostraka.js and native/setup.sh repeat the number. */
export const NODE_MAJOR_MIN = 26;

export const isSupportedNode = (version: string): boolean => parseInt(version) >= NODE_MAJOR_MIN;
