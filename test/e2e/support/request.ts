// For imports that still use this path. The harness is in test/harness.
export { type HttpResponse, type RequestOptions, sendRequest } from '#test/harness/request.ts';
