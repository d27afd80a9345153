// Calls the `fetch` of the host. Hosts differ in how they cache responses and follow redirects.

import { followSecureRedirects } from '../core/foundation/base/index.ts'

export type Fetch = (request: Request) => Promise<Response>

/**
 * Passes the `Request` to the global `fetch`, whose wrappers may accept nothing else. The exception is Next.js, which
 * repeats the response to a GET request during a render unless `fetch` gets a URL and a signal.
 */
export function sendRequest(request: Request): Promise<Response> {
  const { method, url, headers, signal, redirect } = request
  // Next.js 14 marks only its function. Later versions also set a global, which a wrapper cannot hide.
  const isNextJs = '__nextPatched' in fetch || Symbol.for('next-patch') in globalThis
  return isNextJs && method === 'GET' ? fetch(url, { headers, signal, redirect }) : fetch(request)
}

/**
 * Returns `manual` if the client must check the redirects of a URL itself. A browser hides their targets, and blocks
 * those from a secure page to http.
 */
export function redirectModeOf(url: string): 'follow' | 'manual' {
  const isBrowser = 'document' in globalThis || 'WorkerLocation' in globalThis
  return url.startsWith('https:') && !isBrowser ? 'manual' : 'follow'
}

/** Returns the final response to a request whose `redirect` mode is that of `redirectModeOf`. */
export function followRedirects(
  response: Response,
  request: Request,
  body: RequestInit['body'] = null,
  send: Fetch = sendRequest,
): Response | Promise<Response> {
  if (response.ok || request.redirect !== 'manual') return response
  const { url, method, headers, signal } = request
  return followSecureRedirects(response, url, { method, headers: [...headers], body }, (to, init) =>
    send(new Request(to, { ...init, signal, redirect: 'manual' })),
  )
}
