/** Whether tests run with more rounds and more data, as in `npm run test:full-size`. */
export const isFullSize = process.env['STOCKADE_TEST_FULL'] === '1';
