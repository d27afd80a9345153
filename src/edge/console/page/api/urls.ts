// Builds all API URLs and encodes the names in them. URLs are relative to the page, so that they work under any proxy
// path prefix.

const ROOT = new URL('.', document.baseURI)

/** A template tag that builds a relative API path and URL-encodes each interpolated value. */
export function apiPath(texts: TemplateStringsArray, ...names: readonly (string | number)[]): string {
  return texts.reduce((result, text, i) => result + encodeURIComponent(names[i - 1]) + text)
}

/**
 * Returns the records path of a topic or one of its partitions. An EventSource can use the same path to stream records.
 */
export function recordsPath(topic: string, partition: number | null): string {
  return partition === null
    ? apiPath`v1/topics/${topic}/records`
    : apiPath`v1/topics/${topic}/partitions/${partition}/records`
}

/** Appends query parameters to a path, omitting those that are undefined or empty. */
export function withQueryParams(to: string, params: Readonly<Record<string, string | number | undefined>>): string {
  const query = Object.entries(params).flatMap(([name, value]) =>
    value === undefined || value === '' ? [] : [`${name}=${encodeQuery(String(value))}`],
  )
  return query.length === 0 ? to : `${to}?${query.join('&')}`
}

/** Resolves a relative path to an absolute URL, for curl commands, WebSockets and display. */
export function toAbsoluteUrl(to: string): string {
  return new URL(to, ROOT).href
}

/** Encodes a query value. Commas, colons and `@` are valid in a query and stay unescaped for readability. */
function encodeQuery(text: string): string {
  return encodeURIComponent(text).replaceAll('%2C', ',').replaceAll('%3A', ':').replaceAll('%40', '@')
}
