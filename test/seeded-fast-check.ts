// fast-check whose draws are the same in every run: a test run says of a commit what the next one
// will say of it. `STOCKADE_DRAWS=7 npm test -- test/command` draws others.
import fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env['STOCKADE_DRAWS'] ?? 1) });

export { fc };
