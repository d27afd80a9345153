// Implements `--ca`, which replaces the system's trusted certificate authorities like curl's `--cacert`, and
// `--client-cert` and `--client-key` for mutual TLS.
//
// naru-client calls the global `fetch` and `WebSocket` because it also runs in browsers. Both globals are therefore
// replaced for the entire process, which runs only one command.

import { X509Certificate } from 'node:crypto'
import { type Command, Option } from 'commander'
import { readFileOrVariable, readKeyPair } from '../host/index.ts'
import { CommandError, UsageError } from './output.ts'

export interface TlsFlags {
  readonly ca?: string
  readonly clientCert?: string
  readonly clientKey?: string
}

let activeOptions: { ca?: string; cert?: string; key?: string } = {}

export function addTlsOptions(command: Command): void {
  command
    .addOption(new Option('--ca <file>', 'CA certificates (PEM) to trust instead of the system CAs').env('NARU_CA'))
    .addOption(new Option('--client-cert <file>', 'client certificate (PEM) for mutual TLS').env('NARU_CLIENT_CERT'))
    .addOption(new Option('--client-key <file>', 'private key (PEM) for --client-cert').env('NARU_CLIENT_KEY'))
}

/** Returns the TLS options that `applyTlsFlags` has loaded. */
export function activeTlsOptions(): typeof activeOptions {
  return activeOptions
}

/** Loads the files that the flags name, and uses them for all later connections of this process. */
export function applyTlsFlags({ ca, clientCert = '', clientKey = '' }: TlsFlags): void {
  if ((clientCert === '') !== (clientKey === '')) {
    throw new UsageError('--client-cert and --client-key must be set together')
  }
  if (ca === undefined && clientCert === '') return
  const tls = {
    ...(ca !== undefined && { ca: readPemCertificates(ca) }),
    ...(clientCert !== '' && readKeyPair(clientCert, clientKey)),
  }
  activeOptions = tls
  const plainFetch = fetch
  globalThis.fetch = Object.assign(
    (input: string | URL | Request, init?: BunFetchRequestInit) =>
      plainFetch(input, { ...init, tls: { ...tls, ...init?.tls } }),
    plainFetch,
  )
  globalThis.WebSocket = new Proxy(WebSocket, {
    construct: (plain, [url, protocols]: unknown[]) => Reflect.construct(plain, [url, { protocols, tls }]) as object,
  })
}

function readPemCertificates(path: string): string {
  try {
    const text = readFileOrVariable(path)
    // Throws if the text has no certificate.
    new X509Certificate(text)
    return text
  } catch {
    throw new CommandError(`--ca: ${path} is not a readable PEM certificate file`)
  }
}
