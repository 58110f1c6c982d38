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

/** As in `1.5 GiB`. */
export const formatBytes = (bytes: number): string => {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const amount = (bytes / 1024 ** power).toLocaleString('en', { maximumFractionDigits: 1 });
  return `${amount} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
};
