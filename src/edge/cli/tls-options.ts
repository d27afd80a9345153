// Implements `--ca`, which replaces the system's trusted certificate authorities, like curl's `--cacert`.
//
// Bun cannot change the default CAs at run time, and naru-client calls the global `fetch` and `WebSocket` because it
// also runs in browsers. Both globals are therefore replaced for the entire process, which runs only one command.

import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { CommandError } from './output.ts'

export function useCustomCa(path: string): void {
  const tls = { ca: readPemCertificates(path) }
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
    const text = readFileSync(path, 'utf8')
    void new X509Certificate(text)
    return text
  } catch {
    throw new CommandError(`--ca: ${path} is not a readable PEM certificate file`)
  }
}
