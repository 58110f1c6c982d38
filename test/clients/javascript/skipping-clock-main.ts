// Preloaded into a node with --import. Each SIGUSR2 moves its monotonic clock, and so cluster time,
// beyond the life of every key.
const skipMs = 24 * 3_600_000;
const systemNow = performance.now.bind(performance);
let skippedMs = 0;

performance.now = () => systemNow() + skippedMs;
process.on('SIGUSR2', () => {
  skippedMs += skipMs;
  process.stderr.write('the clock has skipped\n');
});
