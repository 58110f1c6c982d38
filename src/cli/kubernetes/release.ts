// A release of the Helm chart, as its templates describe it to the pods and jobs, and the names
// that follow from it.
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { count } from '#base/json/shapes.ts';

const anyObject = Type.Record(Type.String(), Type.Unknown());

/** Further keys are allowed: during an upgrade, old pods read what the new chart has written. */
const releaseSchema = Type.Object({
  /** The name of the Service, with which those of all other objects begin. */
  name: Type.String(),
  namespace: Type.String(),
  clusterDomain: Type.String(),
  voters: count(),
  readReplicas: count(),
  certificates: Type.Object({
    supplied: Type.Boolean(),
    lifetime: Type.String(),
    hosts: Type.Array(Type.String()),
  }),
  /** Entries of the auth file, by name and without credentials. */
  users: Type.Record(Type.String(), anyObject),
  tokenLifetime: Type.String(),
  settings: anyObject,
  /** The section `backup.auto` of the voters. */
  backups: anyObject,
});

export type Release = Type.Static<typeof releaseSchema>;

/** @throws CodedError `config_invalid` */
export const parseRelease = (text: string): Release => {
  const refusal = (reason: string) =>
    new CodedError('config_invalid', `the description of the release is invalid: ${reason}`, {
      hint: 'Use a chart and an image of the same version.',
    });
  return parseJsonFile(releaseSchema, text, refusal).value;
};

export const httpsPort = 4001;
export const peerPort = 4002;

/** The most voters, and the most read replicas, that the chart's schema allows. */
export const podsPerRoleMax = 9;

export interface Pod {
  /** Also the name of its node. */
  readonly name: string;
  readonly host: string;
  /** host:port */
  readonly peerAddress: string;
  readonly readReplica: boolean;
}

/** The pods that should exist, voters first. */
export const podsOf = (release: Release): readonly Pod[] => {
  const domain = `${release.name}-peers.${release.namespace}.svc.${release.clusterDomain}`;
  const listPods = (prefix: string, length: number, readReplica: boolean) =>
    Array.from({ length }, (_, ordinal) => {
      const name = `${prefix}-${ordinal}`;
      const host = `${name}.${domain}`;
      return { name, host, peerAddress: `${host}:${peerPort}`, readReplica };
    });
  return [
    ...listPods(release.name, release.voters, false),
    ...listPods(`${release.name}-replica`, release.readReplicas, true),
  ];
};

/** Every name by which the cluster's DNS knows the Services for clients. */
export const serviceHostsOf = ({ name, namespace, clusterDomain }: Release): readonly string[] =>
  [name, `${name}-replica`].flatMap((service) => [
    `${service}.${namespace}.svc`,
    `${service}.${namespace}.svc.${clusterDomain}`,
    service,
    // A host that ends in a number would be read as an IP address.
    ...(/^(\d+|0x[\da-f]*)$/.test(namespace) ? [] : [`${service}.${namespace}`]),
  ]);

/** The URL of the voters' Service. */
export const urlOf = ({ name, namespace }: Release): string =>
  `https://${name}.${namespace}.svc:${httpsPort}`;
