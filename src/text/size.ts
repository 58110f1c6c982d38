// Sizes in bytes, as operators write them.

/** As in `2GiB` and `1.5 GB`, or Kubernetes' `512Mi`. Programs disagree on what a bare `G` is. */
export const sizePattern = /^(\d+(?:\.\d+)?) ?([kKMGT])(iB|i|B)$/;

/** Turns a size with a unit into its digits. Any other text is returned unchanged. */
export const expandSize = (text: string): string => {
  const [, amount, prefix = '', suffix] = sizePattern.exec(text) ?? [];
  if (amount === undefined) return text;
  const unit = (suffix === 'B' ? 1000 : 1024) ** ('KMGT'.indexOf(prefix.toUpperCase()) + 1);
  return String(Math.round(Number(amount) * unit));
};
