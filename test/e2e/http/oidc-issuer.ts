// A real OpenID Connect token issuer (oidc-provider) that runs in the test process and keeps its port across restarts.

import type { Server } from 'node:http'
import { exportJWK, generateKeyPair } from 'jose'
import Provider from 'oidc-provider'
import { findFreePort } from '../../support/free-port.ts'

const CLIENT = { client_id: 'shop-app', client_secret: 'a secret of this test' }
const TOKEN_LIFETIME_S = 600

export class TestOidcIssuer {
  readonly url: string
  /** The roles to include in tokens issued from now on. */
  roles: readonly string[] = []
  #server: Server | null = null

  private constructor(port: number) {
    this.url = `http://127.0.0.1:${port}`
  }

  static async start(): Promise<TestOidcIssuer> {
    const issuer = new TestOidcIssuer(findFreePort())
    await issuer.startAgain()
    return issuer
  }

  /** Starts the server with a newly generated signing key. */
  async startAgain(): Promise<void> {
    const { privateKey } = await generateKeyPair('ES256', { extractable: true })
    const key = { ...(await exportJWK(privateKey)), kid: crypto.randomUUID(), alg: 'ES256', use: 'sig' }
    const configuration = {
      clients: [
        {
          ...CLIENT,
          grant_types: ['client_credentials'],
          redirect_uris: [],
          response_types: [],
          id_token_signed_response_alg: 'ES256',
        },
      ],
      cookies: { keys: ['of no use here'] },
      jwks: { keys: [key] },
      features: {
        devInteractions: { enabled: false },
        clientCredentials: { enabled: true },
        resourceIndicators: {
          enabled: true,
          defaultResource: () => 'urn:naru',
          useGrantedResource: () => true,
          getResourceServerInfo: () => ({
            scope: '',
            audience: 'naru',
            accessTokenTTL: TOKEN_LIFETIME_S,
            accessTokenFormat: 'jwt',
            jwt: { sign: { alg: 'ES256' } },
          }),
        },
      },
      extraTokenClaims: () => ({ realm_access: { roles: this.roles } }),
    }
    const provider = new Provider(this.url, configuration)
    const server = provider.listen(Number(new URL(this.url).port), '127.0.0.1')
    await new Promise((resolve) => server.once('listening', resolve))
    this.#server = server
  }

  async stop(): Promise<void> {
    const server = this.#server
    this.#server = null
    server?.closeAllConnections()
    await new Promise((resolve) => (server === null ? resolve(null) : server.close(resolve)))
  }

  async token(): Promise<string> {
    const { client_id: id, client_secret: secret } = CLIENT
    const answer = await fetch(`${this.url}/token`, {
      method: 'POST',
      headers: { authorization: `Basic ${btoa(`${id}:${encodeURIComponent(secret)}`)}` },
      body: new URLSearchParams({ grant_type: 'client_credentials' }),
    })
    const { access_token: token } = (await answer.json()) as { access_token?: string }
    if (token === undefined) throw new Error(`no token: ${answer.status}`)
    return token
  }
}
