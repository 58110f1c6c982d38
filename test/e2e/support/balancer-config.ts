// Adapts the shipped configurations of load balancers to a cluster of `stockade up`.
import assert from 'node:assert/strict';

const proxyAddress = '127.0.0.2';

/** A node's configuration, changed to expect the PROXY protocol from the load balancer. */
export const behindBalancer = (nodeConfig: string): string =>
  nodeConfig.replace('http:\n', `http:\n  proxyProtocolFrom: ${proxyAddress}\n`);

/** The load balancer's port, within the block that the cluster has reserved. */
export const balancerPortOf = (portBase: number): number => portBase + 50;

/** A file from config/ with local addresses. `ca` is the path of the HTTPS CA's certificate. */
export const localBalancerConfig = (shipped: string, portBase: number, ca: string): string => {
  const text = shipped
    .replace('192.0.2.10:4001', `127.0.0.1:${balancerPortOf(portBase)}`)
    .replace('192.0.2.10', proxyAddress)
    .replace(/192\.0\.2\.(\d):4001/g, (_, n) => `127.0.0.1:${portBase + 10 * (n - 1)}`)
    .replace('/etc/haproxy/stockade-ca.crt', ca);
  assert.doesNotMatch(text, /192\.0\.2/);
  return text;
};
