// Parsed, `[{},{},...]` takes more than twenty times its length in memory. So the values in JSON
// from another process or node are counted first.

/** About how many values a JSON text has. Counting stops as soon as `countMax` is exceeded. */
export const countValues = (json: string, countMax: number): number => {
  let values = 0;
  let isInString = false;
  for (let offset = 0; offset < json.length && values <= countMax; offset += 1) {
    const character = json[offset];
    if (character === '\\') offset += 1;
    else if (character === '"') isInString = !isInString;
    else if (!isInString && (character === ',' || character === '[' || character === '{'))
      values += 1;
  }
  return values;
};
