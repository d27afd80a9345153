// Holds the user's API key. The key exists only in this page's memory, never in the URL, web storage or a cookie, so a
// reload discards it and no other page can send it.

import { signal } from '@preact/signals'

let key: string | null = null

/** The broker's message from its last 401 response, or null if no key is currently required. */
export const apiKeyPrompt = signal<string | null>(null)

/** Incremented whenever the user enters a key, so that rejected requests are retried. */
export const apiKeyVersion = signal(0)

export function setApiKey(text: string): void {
  key = text
  apiKeyPrompt.value = null
  apiKeyVersion.value++
}

export function hasApiKey(): boolean {
  return key !== null
}

/** Returns the `Authorization` header, or no headers if no key is set. */
export function authorizationHeaders(): Record<string, string> {
  return key === null ? {} : { authorization: `Bearer ${key}` }
}

/**
 * Returns the WebSocket subprotocols. The key is sent as a subprotocol because browsers cannot set headers on a
 * WebSocket.
 */
export function webSocketSubprotocols(): string[] {
  if (key === null) return ['naru.v1.json']
  const text = btoa(key).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
  return ['naru.v1.json', `bearer.${text}`]
}
