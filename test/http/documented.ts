// Validates responses against the OpenAPI document. Every response in the HTTP tests is checked.
import { Ajv2020, type ValidateFunction } from 'ajv/dist/2020.js';
import { errorsByStatus } from '#http/openapi/route-errors.ts';
import { apiDocument, type RouteInfo, routes } from '#test/http/route-list.ts';

const isPathOf = (path: string, requestPath = ''): boolean => {
  const parts = requestPath.split('/');
  const patternParts = path.split('/');
  return (
    parts.length === patternParts.length &&
    patternParts.every((part, at) => (part === ':id' ? parts[at] !== '' : part === parts[at]))
  );
};

/** The route of a request; undefined when there is none. */
export const routeOf = (method: string, path: string): RouteInfo | undefined => {
  const [exact] = path.split('?');
  return routes.find(
    (route) => isPathOf(route.path, exact) && route.methods.some((known) => known === method),
  );
};

/** The code in an error body; undefined for any other body. */
export const codeOf = (text: string): string | undefined =>
  /^\{"error":"(?:[^"\\]|\\.)*","code":"(\w+)"/.exec(text)?.[1];

/** The parts of a response that the document describes. */
export interface CheckedResponse {
  readonly status: number;
  readonly text: string;
  readonly type: string;
}

/** Describes what is undocumented about a response, or returns undefined. */
export const findUndocumented = (
  method: string,
  path: string,
  response: CheckedResponse,
): string | undefined => {
  const { status, text } = response;
  const route = routeOf(method, path);
  if (route === undefined) return undefined;
  const code = codeOf(text);
  const isDeclaredStatus = route.responses[status] !== undefined;
  if (code === undefined && !isDeclaredStatus && method !== 'HEAD') {
    return `${method} ${path} returned ${status}: ${text.slice(0, 200)}`;
  }
  const codes = errorsByStatus(route, route.methods).get(status);
  // A response to HEAD has no body, and so no code.
  const isDeclaredError =
    codes?.some((one) => one === code || (method === 'HEAD' && text === '')) === true;
  if (!isDeclaredError && !isDeclaredStatus)
    return `${method} ${path} returned ${status} ${code ?? ''}`;
  return bodyFault(route, method, path, response);
};

interface Response {
  readonly content?: Readonly<Record<string, object>>;
}

const document = apiDocument as {
  readonly paths: Readonly<
    Record<
      string,
      Readonly<Record<string, { readonly responses: Readonly<Record<string, Response>> }>>
    >
  >;
};
const ajv = new Ajv2020({
  // Compiling the meta-schema and optimizing take longer than most test files spend validating.
  meta: false,
  validateSchema: false,
  code: { optimize: false },
  inlineRefs: false,
  strictNumbers: false,
  strictTypes: false,
  strictTuples: false,
});
ajv.addVocabulary(['components', 'info', 'openapi', 'paths']);
ajv.addSchema(document, 'document');
const validators = new Map<string, ValidateFunction>();

/** The part of the document at a path of keys, as a JSON pointer in a fragment. */
const pointer = (keys: readonly string[]): string =>
  keys
    .map((key) => `/${encodeURIComponent(key.replaceAll('~', '~0').replaceAll('/', '~1'))}`)
    .join('');

/** Compiles each distinct schema once: most routes have the same ones for their errors. */
const validatorAt = (keys: readonly string[], mediaType: object): ValidateFunction => {
  const text = JSON.stringify(mediaType);
  const validator = validators.get(text) ?? ajv.compile({ $ref: `document#${pointer(keys)}` });
  validators.set(text, validator);
  return validator;
};

const bodyFault = (
  route: RouteInfo,
  method: string,
  path: string,
  { status, text, type }: CheckedResponse,
): string | undefined => {
  const name = route.path.replace(':id', '{id}');
  const content = document.paths[name]?.[method.toLowerCase()]?.responses[String(status)]?.content;
  const summary = `${method} ${path} returned ${status}`;
  const media = type.split(';')[0] ?? '';
  if (text === '') return undefined;
  if (content?.[media] === undefined) return `${summary} with a body of type ${type}`;
  if (media !== 'application/json') return undefined;
  const keys = ['paths', name, method.toLowerCase(), 'responses', String(status), 'content'];
  const validate = validatorAt([...keys, media, 'schema'], content[media]);
  if (validate(JSON.parse(text))) return undefined;
  return `${summary}: ${ajv.errorsText(validate.errors)}: ${text.slice(0, 300)}`;
};
