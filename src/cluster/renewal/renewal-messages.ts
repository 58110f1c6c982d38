// The messages of certificate renewal (docs/internals/formats.md#certificate-renewal). Nodes never
// ask for a certificate: the holder of the CA keys asks each member for a report, and sends it
// signed orders.
import { X509Certificate } from 'node:crypto';
import * as Type from 'typebox';
import { count } from '#base/json/shapes.ts';
import {
  backdateMs,
  builtInAuthorityOf,
  parseCertificateBlocks,
} from '#security/tls/certificate.ts';

const pem = Type.String({ maxLength: 16_384 });
const pair = Type.Object({ peer: pem, https: pem });

/** A node's two certificates, and the CA that issues each. */
export const authorityOfLeaf = { peer: 'peer', https: 'client' } as const;
export type LeafName = keyof typeof authorityOfLeaf;
export const leafNames: readonly LeafName[] = ['peer', 'https'];

/** As much as the largest certificate that a node serves could name. */
export const httpsNamesLengthMax = 100 * 1024;

export const reportSchema = Type.Object({
  wallMs: count(),
  /** Empty for a certificate of another PKI. */
  certificates: pair,
  /** The subject alternative names of its HTTPS certificate, whoever has issued it. */
  httpsNames: Type.String({ maxLength: httpsNamesLengthMax }),
  /** The public halves of the keys that the node has made for its next certificates. */
  nextKeys: pair,
  /** The built-in CAs in each of its CA files. */
  trust: Type.Object({ peer: pem, client: pem }),
  /** The authority key identifiers of the certificates that voters have connected with. */
  linkIssuers: Type.Array(Type.String({ maxLength: 128 }), { maxItems: 64 }),
  /** A directory in which the node could not replace a built-in certificate or its key. */
  readOnlyDirectory: Type.Optional(Type.String({ maxLength: 4096 })),
});

export type Report = Type.Static<typeof reportSchema>;

const changeSchema = Type.Object({
  /** Certificates for the keys in `nextKeys`. */
  certificates: Type.Optional(Type.Partial(pair)),
  /** Replaces the built-in CAs in one CA file. */
  trust: Type.Optional(Type.Object({ kind: Type.Enum(['peer', 'client']), bundle: pem })),
});

export type Change = Type.Static<typeof changeSchema>;

export const orderSchema = Type.Object({
  change: changeSchema,
  /** A CA's signature of `orderBytes`, in base64. */
  signature: Type.String({ maxLength: 256 }),
});

export type Order = Type.Static<typeof orderSchema>;

/** A node makes new keys after each order, so signing them makes an order valid only once. */
export const orderBytes = (name: string, nextKeys: Report['nextKeys'], change: Change): Buffer => {
  const { certificates, trust } = change;
  const fields = [certificates?.peer, certificates?.https, trust?.kind, trust?.bundle];
  return Buffer.from(JSON.stringify(['stockade-renewal/1', name, nextKeys.peer, ...fields]));
};

/** The state of the members' certificates, as one voter sees it. */
export interface Survey {
  readonly cluster: string;
  /** `ca.lifetime`. */
  readonly lifetimeMs: number;
  /** Whether a quorum has just confirmed the list of members. */
  readonly hasQuorum: boolean;
  readonly reports: readonly (readonly [name: string, report: Report])[];
  /** Why each of the other members has not reported. */
  readonly missing: readonly (readonly [name: string, reason: string])[];
  /** The read replicas, whose reports must affect only themselves. An expired node omits this. */
  readonly replicas?: readonly string[];
  /** Each member's peer key, from the cluster record. An expired node omits this. */
  readonly keyPins?: readonly (readonly [name: string, keyPin: string])[];
}

/** What a voter offers to the process that holds the CA keys. */
export interface RenewalService {
  /** With `connected`, it waits neither for a quorum nor for members that are down. */
  surveyCertificates(scope?: 'connected'): Promise<Survey>;
  /** Passes an order to a member, and returns its next report. */
  orderCertificates(request: { readonly name: string; readonly order: Order }): Promise<Report>;
}

/** The process that renews automatically. */
export interface RenewalJob {
  /** Renews the certificates that are due. Returns a line for each member that got some. */
  renew(authorityPath: string): Promise<readonly string[]>;
}

/**
 * The certificates that have used two thirds of the time from issue to expiry, by the node's clock.
 * One that is dated in the future, or lasts much longer than `lifetimeMs`, is due at once.
 */
export const dueCertificates = (report: Report, lifetimeMs: number): readonly LeafName[] =>
  leafNames.filter((leaf) => {
    if (report.certificates[leaf] === '') return false;
    const { validFromDate, validToDate } = new X509Certificate(report.certificates[leaf]);
    const validMs = validToDate.getTime() - validFromDate.getTime() - backdateMs;
    if (validFromDate.getTime() > report.wallMs || validMs > 1.5 * lifetimeMs) return true;
    // A certificate cannot outlive its CA, so renewing it would gain nothing.
    const cas = parseCertificateBlocks(report.trust[authorityOfLeaf[leaf]]);
    const lastMs = Math.max(...cas.map((ca) => ca.validToDate.getTime()));
    if (lastMs === validToDate.getTime()) return false;
    return validToDate.getTime() - report.wallMs <= validMs / 3;
  });

/** Whether a built-in CA of the cluster has issued a certificate, according to its issuer name. */
export const isBuiltIn = ({ issuer }: X509Certificate, cluster: string): boolean =>
  builtInAuthorityOf(issuer)?.cluster === cluster;
