// Lets a handler add a request to the audit log. Some requests need this because only their body shows that they are
// administrative changes. The details travel in a response header, because the broker that writes the audit log may
// have forwarded the request.

const AUDITED_SETTINGS_HEADER = 'naru-audited-settings'

/** Adds the request to the audit log with the given settings, unless there are none. They must not contain secrets. */
export function withAuditedSettings(response: Response, settings: Readonly<Record<string, string>>): Response {
  const text = new URLSearchParams(settings).toString()
  if (text !== '') response.headers.set(AUDITED_SETTINGS_HEADER, text)
  return response
}

/** Removes the audited settings from a response and returns them. Returns null if it has none. */
export function takeAuditedSettings({ headers }: Response): Record<string, string> | null {
  const text = headers.get(AUDITED_SETTINGS_HEADER)
  if (text === null) return null
  headers.delete(AUDITED_SETTINGS_HEADER)
  return Object.fromEntries(new URLSearchParams(text))
}
