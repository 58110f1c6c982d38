// The client configuration that all checks share. Its `fetch` acts as a round-robin load balancer.
const nodes = process.env.DATABASE_URLS.split(',');
let turn = 0;

const balancedFetch = async (request) => {
  const { method, headers } = request;
  const { pathname } = new URL(request.url);
  const body = await request.text();
  for (let attempt = 1; ; attempt++) {
    try {
      return await fetch(nodes[turn++ % nodes.length] + pathname, {
        method,
        headers: [...headers],
        body,
      });
    } catch (error) {
      if (error.cause?.code !== 'ECONNREFUSED' || attempt === nodes.length) throw error;
    }
  }
};

export const connection = {
  url: process.env.DATABASE_URL,
  authToken: process.env.DATABASE_TOKEN,
  fetch: balancedFetch,
};

/** For reads, writes and transactions. This user may be one that cannot migrate. */
export const application = {
  ...connection,
  authToken: process.env.RESTRICTED_TOKEN ?? connection.authToken,
};

/** What an ORM gets for a configuration: that, or `{ client }`. own.mjs replaces `of`. */
export const source = { of: async (config) => config };

/** Too large for a double to hold exactly, but valid as a rowid. */
export const largeInteger = 2n ** 62n + 1n;
export const bytes = Uint8Array.of(0, 255, 1, 254);
