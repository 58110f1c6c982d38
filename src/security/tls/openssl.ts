// The functions of Node's own OpenSSL that handshake-checks.ts needs, called through koffi. Each is
// described in OpenSSL's manual under the name in its declaration.
import { loadKoffi } from '#base/io/system-call.ts';

/** The address of an OpenSSL object, such as an `SSL` or an `X509`. */
export type Pointer = bigint;

export type OpenSsl = ReturnType<typeof loadOpenSsl>;

/**
 * Binds the functions. Nothing checks their pointers, so a wrong or freed one crashes the process.
 * @throws if koffi is missing, or this Node.js does not export its OpenSSL
 */
export const loadOpenSsl = () => {
  const koffi = loadKoffi();
  // Null means the running program. Another copy of OpenSSL could not work on Node's objects.
  const library = koffi.load(null);
  const declare = (definition: string) => library.func(definition);
  return {
    koffi,
    /** Makes a function callable from C. The name in `type` must be new in this process. */
    callback: (type: string, listener: (...values: never[]) => unknown): Pointer =>
      koffi.register(listener, koffi.pointer(koffi.proto(type))),

    controlContext: declare('long SSL_CTX_ctrl(void *, int, long, uintptr_t)'),
    setOptions: declare('uint64_t SSL_CTX_set_options(void *, uint64_t)'),
    setVerifier: declare('void SSL_CTX_set_cert_verify_callback(void *, void *, void *)'),
    setKeyListener: declare('void SSL_CTX_set_keylog_callback(void *, void *)'),
    watchContext: declare('void SSL_CTX_set_msg_callback(void *, void *)'),
    verifyParametersOf: declare('void *SSL_CTX_get0_param(void *)'),
    setVerifyFlags: declare('int X509_VERIFY_PARAM_set_flags(void *, unsigned long)'),

    controlConnection: declare('long SSL_ctrl(void *, int, long, uintptr_t)'),
    watchConnection: declare('void SSL_set_msg_callback(void *, void *)'),
    peerCertificateOf: declare('void *SSL_get0_peer_certificate(void *)'),
    verifyResultOf: declare('long SSL_get_verify_result(void *)'),
    setShutdown: declare('void SSL_set_shutdown(void *, int)'),
    newError: declare('void ERR_new()'),
    setError: declare('void ERR_set_error(int, int, const char *, ...)'),

    setErrorListener: declare('void X509_STORE_CTX_set_verify_cb(void *, void *)'),
    verify: declare('int X509_verify_cert(void *)'),
    leafOf: declare('void *X509_STORE_CTX_get0_cert(void *)'),
    presentedChainOf: declare('void *X509_STORE_CTX_get0_untrusted(void *)'),
    verifiedChainOf: declare('void *X509_STORE_CTX_get0_chain(void *)'),

    keyOf: declare('void *X509_get_X509_PUBKEY(void *)'),
    encodeKey: declare('int i2d_X509_PUBKEY(void *, void *)'),
    parse: declare('void *d2i_X509(void *, void **, long)'),
    free: declare('void X509_free(void *)'),
    parseExtension: declare('void *X509_get_ext_d2i(void *, int, void *, void *)'),
    freePoints: declare('void CRL_DIST_POINTS_free(void *)'),

    countOf: declare('int OPENSSL_sk_num(void *)'),
    itemOf: declare('void *OPENSSL_sk_value(void *, int)'),
    removeItem: declare('void *OPENSSL_sk_delete_ptr(void *, void *)'),
  };
};

/** The items of a `STACK_OF`. A null pointer has none. */
export const itemsOf = (ssl: OpenSsl, stack: Pointer | null): readonly Pointer[] =>
  Array.from({ length: ssl.countOf(stack) }, (_, index) => ssl.itemOf(stack, index));
