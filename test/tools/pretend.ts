// Options that make one Node.js process see another machine. Its children see the real one.

const preloading = (code: string): string =>
  `--import=data:text/javascript,${encodeURIComponent(code)}`;

/** Changes `process.versions.node`. */
export const pretendVersion = (version: string): string =>
  preloading(`Object.defineProperty(process.versions, 'node', { value: '${version}' })`);

/** Changes `process.platform`. */
export const pretendPlatform = (platform: NodeJS.Platform): string =>
  preloading(`Object.defineProperty(process, 'platform', { value: '${platform}' })`);
