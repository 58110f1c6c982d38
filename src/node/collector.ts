// V8's collector. Its options are set when they are needed, not on the command line: with other
// options than Node.js was built with, a process compiles all of Node's own modules anew.
const setOption = (option: string): void =>
  process.getBuiltinModule('node:v8').setFlagsFromString(option);

let collect: (() => void) | undefined;

/** Collects all garbage now. */
export const collectGarbage = (): void => {
  if (collect === undefined) {
    setOption('--expose-gc');
    collect = process.getBuiltinModule('node:vm').runInNewContext('gc') as () => void;
  }
  collect();
};
