// `--ca`: the authorities that a command trusts, in place of those of the machine, as with curl's `--cacert`.
//
// Bun has no default for that which can be set once it runs, and naru-client, being for browsers too, calls `fetch` and `WebSocket` as they
// are. So these two are replaced for the whole process, which is one command.

import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { CommandFailed } from './output.ts'

export function trustOnly(path: string): void {
  const tls = { ca: certificatesIn(path) }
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

function certificatesIn(path: string): string {
  try {
    const text = readFileSync(path, 'utf8')
    void new X509Certificate(text)
    return text
  } catch {
    throw new CommandFailed(`--ca: ${path} is not a readable PEM certificate file`)
  }
}
