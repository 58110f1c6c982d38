// Lines of the log that a stranger can cause: without a bound they fill the disk that it lies on.

const windowMs = 1000;
const linesMax = 20;

/** Passes on twenty lines a second; the next one that passes says how many were `omitted`. */
export const fewLines = (
  nowMs: () => number,
  write: (fields: object) => void,
): ((fields: object) => void) => {
  let [untilMs, written, omitted] = [0, 0, 0];
  return (fields) => {
    if (nowMs() >= untilMs) [untilMs, written] = [nowMs() + windowMs, 0];
    if (written === linesMax) {
      omitted += 1;
      return;
    }
    write(omitted === 0 ? fields : { ...fields, omitted });
    [written, omitted] = [written + 1, 0];
  };
};
