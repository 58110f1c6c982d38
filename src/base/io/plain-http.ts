// Loads node:http without `import`, which evaluates every export and so loads a complete HTTP
// client, about 7% of startup time.

/** The node:http module. */
export const plainHttp = process.getBuiltinModule('node:http');
