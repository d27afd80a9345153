// Loads the TLS certificate from its files, and reloads it at run time because certificates are renewed every few
// weeks. A new certificate is used only if it parses, matches its key and is within its validity period. Otherwise the
// previous one stays in use.

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'

export interface CertificateFiles {
  readonly certPath: string
  readonly keyPath: string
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
   * The previous certificate chain. It stays trusted because brokers renew independently and others may still serve it.
   */
  #previousChain = ''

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
   * TLS options for connections to other brokers. This broker presents its own certificate and trusts its own chain.
   */
  get clientTls(): TlsSettings {
    const { cert, key } = this.#loaded
    return { cert, key, ca: cert + this.#previousChain }
  }

  renew(nowMs: number): CertificateReloadResult {
    let loaded: LoadedCertificate
    try {
      loaded = load(this.#files)
    } catch (error) {
      return { kind: 'unusable', why: error instanceof Error ? error.message : String(error) }
    }
    const { cert, key, clientCa, notBeforeMs, notAfterMs } = loaded
    const before = this.#loaded
    if (cert === before.cert && key === before.key && clientCa === before.clientCa) return { kind: 'same' }
    const { certPath } = this.#files
    if (notAfterMs <= nowMs)
      return {
        kind: 'unusable',
        why: `the certificate in ${certPath} expired at ${new Date(notAfterMs).toISOString()}`,
      }
    if (notBeforeMs > nowMs) {
      return {
        kind: 'unusable',
        why: `the certificate in ${certPath} is not valid before ${new Date(notBeforeMs).toISOString()}`,
      }
    }
    if (cert !== before.cert) this.#previousChain = `\n${before.cert}`
    this.#loaded = loaded
    return { kind: 'changed' }
  }
}

function load({ certPath, keyPath, clientCaPath }: CertificateFiles): LoadedCertificate {
  const cert = readFileSync(certPath, 'utf8')
  const key = readFileSync(keyPath, 'utf8')
  const first = parseCertificates(certPath, cert)[0]
  if (!first.checkPrivateKey(parseOrThrow(keyPath, 'a valid private key', () => createPrivateKey(key)))) {
    throw new Error(`the private key in ${keyPath} does not match the certificate in ${certPath}`)
  }
  const clientCa = clientCaPath === '' ? null : readFileSync(clientCaPath, 'utf8')
  if (clientCa !== null) parseCertificates(clientCaPath, clientCa)
  return { cert, key, clientCa, notBeforeMs: Date.parse(first.validFrom), notAfterMs: Date.parse(first.validTo) }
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
