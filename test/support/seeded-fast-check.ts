// fast-check with a fixed seed, so that runs are reproducible. STOCKADE_DRAWS sets another seed.
import * as fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env['STOCKADE_DRAWS'] ?? 1) });

export { fc };
