// The marker that the tests of erasure receipts plant, and the requests in whose responses they search it.

import openapi from '../../openapi/openapi.json'

export const KEY = 'ann.secret'
export const RECORD = { key: KEY, value: `of ${KEY}` }
/** The marker, and its Base64 at each of the three alignments. */
export const FORMS = [KEY, ...['', 'x', 'xx'].map((padding) => btoa(padding + KEY).slice(4, -4))]

export const hasMarker = (text: string): boolean => FORMS.some((form) => text.includes(form))

/**
 * Lists a request below /v1 for every route that reads and ends, with every combination of `values` for its parameters.
 * `id` has the ids of jobs.
 */
export function listReadRequests(values: Readonly<Record<string, readonly string[]>>): string[] {
  const expand = (path: string): string[] => {
    const [parameter, name] = /\{(\w+)\}/.exec(path) ?? []
    return parameter === undefined
      ? [path]
      : (values[name!] ?? []).flatMap((one) => expand(path.replace(parameter, one)))
  }
  const routes = Object.entries(openapi.paths).filter(([path, methods]) => path.startsWith('/v1/') && 'get' in methods)
  const paths = routes.flatMap(([path]) => (/\/(ws|watch|stream|events)$/.test(path) ? [] : expand(path.slice(4))))
  return paths.flatMap((path) => {
    if (path.endsWith('/job')) return [0, 1, 2, 3].map((offset) => `${path}?record=0:${offset}`)
    if (path.endsWith('/result')) return expand(`${path}?id={id}`)
    if (path.endsWith('/search')) return `${path}?contains=${KEY}&expired=true&isolation=uncommitted`
    if (path.endsWith('/jobs')) return ['waiting', 'in-flight', 'dead'].map((state) => `${path}?state=${state}`)
    if (/\/queues\/.*\/records$/.test(path)) return ['leased', 'dead'].map((state) => `${path}?state=${state}`)
    return path.endsWith('/records') ? `${path}?from=earliest` : path
  })
}
