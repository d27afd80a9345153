// The view state of `naru top` and the key bindings that change it. `top.ts` polls the broker and draws the screen.

export type List = 'topics' | 'groups' | 'brokers'

const SORTS = ['in', 'out', 'bytes'] as const
export type Sort = (typeof SORTS)[number]

export interface View {
  /** The list to show, or null to show all lists. */
  readonly list: List | null
  readonly sort: Sort
  /** Shows only the topics, groups and brokers whose name or ID contains this text. */
  readonly filter: string
  /** True while key presses edit the filter. */
  readonly isTyping: boolean
  /**
   * Name of the selected row, which Enter opens. Rows are identified by name because their order changes between
   * refreshes. If no row has this name, the first row is selected.
   */
  readonly marked: string | null
  /** True if the details of the selected row are shown. */
  readonly isOpen: boolean
}

export const FIRST_VIEW: View = { list: null, sort: 'in', filter: '', isTyping: false, marked: null, isOpen: false }
export const KEYS_TEXT = 't topics  g groups  b brokers  s sort  / filter  ↑↓ Enter detail  Esc back  q'

const ESCAPE = '\x1b'
const LISTS: Readonly<Record<string, List>> = { t: 'topics', g: 'groups', b: 'brokers' }
const STEPS: Readonly<Record<string, number>> = { '[A': -1, OA: -1, k: -1, '[B': 1, OB: 1, j: 1 }
const KEY = new RegExp(`${ESCAPE}(?:\\[[0-9;]*|O)[A-Z~]|[^]`, 'g')
/** Maximum length of the filter, equal to the maximum length of a name. */
const FILTER_CHARS_MAX = 200

/**
 * Splits terminal input into key presses. One read can contain several keys, and an arrow key is several characters.
 */
export function keysIn(typed: string): string[] {
  return typed.match(KEY) ?? []
}

/**
 * Returns the view after a key press, or null if the key quits the command. `names` lists the selectable rows in
 * display order.
 */
export function viewAfter(view: View, key: string, names: readonly string[]): View | null {
  if (key === '\x03') return null
  if (view.isTyping) return typedInto(view, key)
  if (key === 'q') return null
  if (key === ESCAPE) {
    if (view.isOpen) return { ...view, isOpen: false }
    if (view.filter !== '') return { ...view, filter: '' }
    return view.list === null ? null : { ...view, list: null, marked: null }
  }
  if (key in LISTS) return { ...view, list: LISTS[key], marked: null, isOpen: false }
  if (key === '/') return { ...view, isTyping: true, isOpen: false }
  if (key === 's') return { ...view, sort: SORTS[(SORTS.indexOf(view.sort) + 1) % SORTS.length] }
  if (view.isOpen || names.length === 0) return view
  const at = markedAt(view, names)
  if (isEnter(key)) return { ...view, marked: names[at], isOpen: true }
  return { ...view, marked: names[at + (STEPS[key.replace(ESCAPE, '')] ?? 0)] ?? names[at] }
}

export function markedAt({ marked }: View, names: readonly string[]): number {
  return Math.max(0, names.indexOf(marked ?? ''))
}

function typedInto(view: View, key: string): View {
  if (isEnter(key)) return { ...view, isTyping: false }
  if (key === ESCAPE) return { ...view, filter: '', isTyping: false }
  if (key === '\x7f' || key === '\b') return { ...view, filter: view.filter.slice(0, -1) }
  return /^[\w.-]$/.test(key) ? { ...view, filter: (view.filter + key).slice(0, FILTER_CHARS_MAX) } : view
}

function isEnter(key: string): boolean {
  return key === '\r' || key === '\n'
}
