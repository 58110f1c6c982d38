// Translates the errors of the AWS SDK into errors of a store, with a hint for the operator.
import { S3ServiceException } from '@aws-sdk/client-s3';
import type { CodedError } from '#base/errors.ts';
import { StoreError, type StoreFailure } from './store-error.ts';

const hints: readonly (readonly [errorCode: RegExp, hint: string])[] = [
  [
    /CredentialsProvider/,
    'Set "accessKeyId" and "secretAccessKey" in the store file, or provide AWS credentials through the environment, a profile or an IAM role.',
  ],
  [/RequestTimeTooSkewed/, "Synchronize this machine's clock."],
  [/SignatureDoesNotMatch/, 'Check "secretAccessKey" and "region" in the store file.'],
  [/InvalidAccessKeyId/, 'Check "accessKeyId" in the store file.'],
  [/AccessDenied/, 'Allow the credentials to list, read, write and delete under the prefix.'],
  [/ExpiredToken/, 'Renew the credentials. A node reads their file again by itself.'],
  [
    /InvalidObjectState/,
    'Bring the object back from cold storage, and let no lifecycle rule move objects there.',
  ],
  [/SlowDown/, 'The store limits the rate of requests. Try again later.'],
  [/NoSuchBucket/, 'Create the bucket first.'],
  [/Redirect|AuthorizationHeader/, 'Set the endpoint and region to those of the bucket.'],
  [/ERR_PROXY/, 'Check HTTPS_PROXY, or add the host of the store to NO_PROXY.'],
  [/CERT|SELF_SIGNED|UNABLE_TO_/, 'Set "ca" in the store file to the CA of the endpoint.'],
];

const busyCodes = /SlowDown|Throttl|TooManyRequests|RequestLimitExceeded|RequestTimeout/;
const connectionCodes =
  /^(?:ECONN\w+|EPIPE|ETIMEDOUT|E(?:HOST|NET)(?:UNREACH|DOWN)|EAI_AGAIN|ENOTFOUND|TimeoutError)$/;

/** `status` is that of the HTTP response, or 0 without one. */
const failureFrom = (code: string, status: number): StoreFailure => {
  if (connectionCodes.test(code)) return 'disconnected';
  if (busyCodes.test(code) || [408, 429, 500, 502, 503, 504].includes(status)) return 'busy';
  return status >= 400 && status < 500 && status !== 404 ? 'refused' : 'other';
};

interface SdkErrorDetails {
  readonly code: string;
  readonly message: string;
  /** That of the last response, or 0 without one. */
  readonly status: number;
  /** How often the SDK has sent the request. */
  readonly attempts: number;
}

/** Reads whatever the SDK has thrown. */
export const detailsOf = (cause: unknown): SdkErrorDetails => {
  // The page of a proxy is no S3ServiceException, but its error has the metadata too.
  const error: NodeJS.ErrnoException & Partial<Pick<S3ServiceException, '$metadata'>> =
    cause instanceof Error ? cause : new Error(String(cause));
  const { httpStatusCode: status = 0, attempts = 1 } = error.$metadata ?? {};
  return { code: error.code ?? error.name, message: error.message, status, attempts };
};

/** The SDK's error is not attached as the cause: it can quote the request and its session token. */
export const storeError = (store: string, cause: unknown): CodedError => {
  const { code, message, status } = detailsOf(cause);
  const http = cause instanceof S3ServiceException ? `HTTP ${status}, ` : '';
  const detail = message.replace(/\n.*/s, '').slice(0, 300);
  const hint = hints.find(([pattern]) => pattern.test(code))?.[1];
  const failure = failureFrom(code, status);
  return new StoreError(failure, `request to ${store} failed: ${http}${code}: ${detail}`, {
    hint: hint ?? 'Check that the store is running and that "endpoint" is correct.',
  });
};
