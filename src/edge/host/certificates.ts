// Loads the TLS certificate from its files, and reloads it at run time because certificates are renewed every few
// weeks. A new certificate is used only if it parses, matches its key and is within its validity period. Otherwise the
// previous one stays in use.

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { getCACertificates } from 'node:tls'
import { readFileOrVariable } from './secret-variable.ts'

export interface CertificateFiles {
  readonly certPath: string
  readonly keyPath: string
  /** The path of the CA certificates that signed the other brokers' certificates. If empty, the system's CAs apply. */
  readonly caPath: string
  /** The path of the CA certificates that must have signed client certificates. Empty if mutual TLS is off. */
  readonly clientCaPath: string
}

/** TLS options in the form that Bun accepts for both servers and clients. */
export interface TlsSettings {
  readonly cert: string
  readonly key: string
  readonly ca?: string
  readonly requestCert?: true
  readonly rejectUnauthorized?: true
}

interface LoadedCertificate {
  readonly cert: string
  readonly key: string
  readonly ca: string | null
  readonly clientCa: string | null
  readonly notBeforeMs: number
  readonly notAfterMs: number
}

/** The result of a reload. `same`: the files are unchanged. `changed`: a new certificate is now in use. */
export type CertificateReloadResult = { kind: 'same' } | { kind: 'changed' } | { kind: 'unusable'; why: string }

export class TlsCertificateStore {
  readonly #files: CertificateFiles
  #loaded: LoadedCertificate
  /**
   * The previous certificate chain. It stays trusted because brokers renew their certificates independently, so other
   * brokers may still present the previous chain.
   */
  #previousChain = ''
  #clientTls: TlsSettings | null = null

  /**
   * Loads the files, and throws an error for the operator if they are invalid. An expired certificate is still served,
   * so that clients report the expiry.
   */
  constructor(files: CertificateFiles) {
    this.#files = files
    this.#loaded = load(files)
  }

  get notAfterMs(): number {
    return this.#loaded.notAfterMs
  }

  get serverTls(): TlsSettings {
    const { cert, key, clientCa } = this.#loaded
    return { cert, key, ...(clientCa !== null && { ca: clientCa, requestCert: true, rejectUnauthorized: true }) }
  }

  /**
   * TLS options for connections to other brokers. This broker presents its own certificate, and trusts its own chain in
   * addition to the configured CAs.
   */
  get clientTls(): TlsSettings {
    const { cert, key, ca } = this.#loaded
    this.#clientTls ??= { cert, key, ca: [cert, this.#previousChain, ca ?? readSystemCas()].join('\n') }
    return this.#clientTls
  }

  /**
   * Checks the validity period of the certificate in use. Returns a description of the problem, or null if the
   * certificate is valid.
   */
  checkValidity(nowMs: number): string | null {
    return checkValidity(this.#files.certPath, this.#loaded, nowMs)
  }

  renew(nowMs: number): CertificateReloadResult {
    let loaded: LoadedCertificate
    try {
      loaded = load(this.#files)
    } catch (error) {
      return { kind: 'unusable', why: error instanceof Error ? error.message : String(error) }
    }
    const before = this.#loaded
    if (Bun.deepEquals(loaded, before)) return { kind: 'same' }
    const why = checkValidity(this.#files.certPath, loaded, nowMs)
    if (why !== null) return { kind: 'unusable', why }
    if (loaded.cert !== before.cert) this.#previousChain = before.cert
    this.#loaded = loaded
    this.#clientTls = null
    return { kind: 'changed' }
  }
}

/** Reads a certificate chain and its private key. Throws an error for the user if they are invalid or do not match. */
export function readKeyPair(certPath: string, keyPath: string): { cert: string; key: string } {
  const cert = readFileOrVariable(certPath)
  const key = readFileOrVariable(keyPath)
  const [leaf] = parseCertificates(certPath, cert)
  if (!leaf.checkPrivateKey(parseOrThrow(keyPath, 'a valid private key', () => createPrivateKey(key)))) {
    throw new Error(`the private key in ${keyPath} does not match the certificate in ${certPath}`)
  }
  return { cert, key }
}

function load({ certPath, keyPath, caPath, clientCaPath }: CertificateFiles): LoadedCertificate {
  const { cert, key } = readKeyPair(certPath, keyPath)
  const [{ validFrom, validTo }] = parseCertificates(certPath, cert)
  const authorities = { ca: readCaFile(caPath), clientCa: readCaFile(clientCaPath) }
  return { cert, key, ...authorities, notBeforeMs: Date.parse(validFrom), notAfterMs: Date.parse(validTo) }
}

function readCaFile(path: string): string | null {
  if (path === '') return null
  const text = readFileOrVariable(path)
  parseCertificates(path, text)
  return text
}

/** Returns the CAs that are bundled with Bun, installed in the operating system or listed in `NODE_EXTRA_CA_CERTS`. */
function readSystemCas(): string {
  return [...new Set([...getCACertificates('default'), ...getCACertificates('system')])].join('\n')
}

function checkValidity(path: string, { notBeforeMs, notAfterMs }: LoadedCertificate, nowMs: number): string | null {
  if (notAfterMs <= nowMs) return `the certificate in ${path} expired at ${new Date(notAfterMs).toISOString()}`
  if (notBeforeMs > nowMs)
    return `the certificate in ${path} is not valid before ${new Date(notBeforeMs).toISOString()}`
  return null
}

function parseCertificates(path: string, text: string): X509Certificate[] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[\s\S]*?-----END CERTIFICATE-----/g) ?? ['']
  return blocks.map((block) => parseOrThrow(path, 'a valid PEM certificate', () => new X509Certificate(block)))
}

function parseOrThrow<Read>(path: string, what: string, read: () => Read): Read {
  try {
    return read()
  } catch {
    throw new Error(`${path} does not contain ${what}`)
  }
}
