// Accepts the JWT that a login proxy sends in a header of its own. The proxy adds it to every request that has its cookie,
// whichever page has sent the request, so the token counts only for the broker's own pages and for programs.

import type { Config } from '../../config.ts'
import { type AuthRequestInfo, extractCredential } from './authorize.ts'
import type { RequestHeaderMap } from '../../http/index.ts'

export class LoginHeader {
  readonly #name: string
  readonly #hasTls: boolean
  readonly #allowedOrigins: readonly string[]

  constructor({ jwtHeader, tlsCert, allowOrigins }: Pick<Config, 'jwtHeader' | 'tlsCert' | 'allowOrigins'>) {
    this.#name = jwtHeader.toLowerCase()
    this.#hasTls = tlsCert !== ''
    this.#allowedOrigins = allowOrigins
  }

  /**
   * Moves the token to `headers.authorization` if it is the request's only credential. The header is removed in any case,
   * so that it is neither forwarded nor stored by a webhook.
   */
  adopt(
    { request, headers, ticket }: Pick<AuthRequestInfo, 'request' | 'headers' | 'ticket'>,
    isOpenRoute: boolean,
  ): void {
    const token = request.headers.get(this.#name)
    if (token === null) return
    request.headers.delete(this.#name)
    Reflect.deleteProperty(headers, this.#name)
    if (isOpenRoute || ticket !== null || extractCredential(headers) !== undefined || this.#isFromOtherOrigin(headers))
      return
    Object.assign(headers, { authorization: `Bearer ${token.replace(/^bearer +/i, '')}` })
  }

  /** An embedded resource has only `Sec-Fetch-Site`, and a WebSocket may have only `Origin`. */
  #isFromOtherOrigin(headers: RequestHeaderMap): boolean {
    const { origin, host, 'sec-fetch-site': site = 'none', 'x-forwarded-proto': scheme = '' } = headers
    if (site !== 'none' && site !== 'same-origin') return true
    if (origin === undefined || origin === `https://${host}`) return false
    const isSecure = this.#hasTls || /https|wss/i.test(scheme) || this.#allowedOrigins.includes(`https://${host}`)
    return isSecure || origin !== `http://${host}`
  }
}
