// The console's router. The current route is stored in the URL fragment, such as
// `#/topics/orders?from=earliest&tags=vip`, so every view can be bookmarked and shared under any path prefix.

import { computed, signal } from '@preact/signals'

export interface Place {
  /** The decoded path segments, which name the screen and its resource. */
  readonly names: readonly string[]
  readonly query: URLSearchParams
}

const hash = signal(location.hash)
addEventListener('hashchange', () => (hash.value = location.hash))

export const place = computed((): Place => {
  const [names, query] = hash.value.replace(/^#\/?/, '').split('?')
  return { names: names.split('/').filter(Boolean).map(decoded), query: new URLSearchParams(query) }
})

type Query = Readonly<Record<string, string | number | null | undefined>>

/** Builds the link to a view, omitting query parameters that are null or empty. */
export function linkTo(names: readonly (string | number)[], query: Query = {}): string {
  const members = new URLSearchParams(
    Object.entries(query).flatMap(([name, value]) =>
      value === null || value === undefined || value === '' ? [] : [[name, String(value)]],
    ),
  )
  const behind = members.size === 0 ? '' : `?${members}`
  return `#/${names.map(encodeURIComponent).join('/')}${behind}`
}

/** Builds a link to the current view with the given query parameters changed. */
export function linkWith(query: Query): string {
  const { names, query: now } = place.value
  return linkTo(names, { ...Object.fromEntries(now), ...query })
}

export function go(link: string): void {
  location.hash = link
}

/** Updates the current view's query parameters without adding a history entry, for example while the user types. */
export function amend(query: Query): void {
  history.replaceState(null, '', linkWith(query))
  hash.value = location.hash
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}
