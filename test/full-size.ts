/** Whether tests run all their rounds and combinations, as in `npm run test:extended`. */
export const isFullSize = process.env['STOCKADE_TEST_FULL'] === '1';
