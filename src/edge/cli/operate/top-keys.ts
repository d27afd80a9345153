// The view state of `naru top` and the key bindings that change it. `top.ts` polls the broker and draws the screen.

export type TopListKind = 'topics' | 'groups' | 'brokers'

const SORTS = ['in', 'out', 'bytes'] as const
export type TopSortOrder = (typeof SORTS)[number]

export interface TopViewState {
  /** The list to show, or null to show all lists. */
  readonly list: TopListKind | null
  readonly sort: TopSortOrder
  /** Shows only the topics, groups and brokers whose name or ID contains this text. */
  readonly filter: string
  /** True while key presses edit the filter. */
  readonly isTyping: boolean
  /**
   * Name of the selected row, which Enter opens. Rows are identified by name because their order changes between
   * refreshes. If no row has this name, the first row is selected.
   */
  readonly selected: string | null
  /** True if the details of the selected row are shown. */
  readonly isOpen: boolean
}

export const INITIAL_TOP_VIEW: TopViewState = {
  list: null,
  sort: 'in',
  filter: '',
  isTyping: false,
  selected: null,
  isOpen: false,
}
export const TOP_KEY_HELP = 't topics  g groups  b brokers  s sort  / filter  ↑↓ Enter detail  Esc back  q'

const ESCAPE = '\x1b'
const LIST_BY_KEY: Readonly<Record<string, TopListKind>> = { t: 'topics', g: 'groups', b: 'brokers' }
const ROW_STEP_BY_KEY: Readonly<Record<string, number>> = { '[A': -1, OA: -1, k: -1, '[B': 1, OB: 1, j: 1 }
const KEY_PATTERN = new RegExp(`${ESCAPE}(?:\\[[0-9;]*|O)[A-Z~]|[^]`, 'g')
/** Maximum length of the filter, equal to the maximum length of a name. */
const FILTER_CHARS_MAX = 200

/**
 * Splits terminal input into key presses. One read can contain several keys, and an arrow key is several characters.
 */
export function splitKeyPresses(typed: string): string[] {
  return typed.match(KEY_PATTERN) ?? []
}

/**
 * Returns the view after a key press, or null if the key quits the command. `names` lists the selectable rows in
 * display order.
 */
export function applyKeyPress(view: TopViewState, key: string, names: readonly string[]): TopViewState | null {
  if (key === '\x03') return null
  if (view.isTyping) return editFilter(view, key)
  if (key === 'q') return null
  if (key === ESCAPE) {
    if (view.isOpen) return { ...view, isOpen: false }
    if (view.filter !== '') return { ...view, filter: '' }
    return view.list === null ? null : { ...view, list: null, selected: null }
  }
  if (key in LIST_BY_KEY) return { ...view, list: LIST_BY_KEY[key], selected: null, isOpen: false }
  if (key === '/') return { ...view, isTyping: true, isOpen: false }
  if (key === 's') return { ...view, sort: SORTS[(SORTS.indexOf(view.sort) + 1) % SORTS.length] }
  if (view.isOpen || names.length === 0) return view
  const at = selectedRowIndex(view, names)
  if (isEnter(key)) return { ...view, selected: names[at], isOpen: true }
  return { ...view, selected: names[at + (ROW_STEP_BY_KEY[key.replace(ESCAPE, '')] ?? 0)] ?? names[at] }
}

export function selectedRowIndex({ selected }: TopViewState, names: readonly string[]): number {
  return Math.max(0, names.indexOf(selected ?? ''))
}

function editFilter(view: TopViewState, key: string): TopViewState {
  if (isEnter(key)) return { ...view, isTyping: false }
  if (key === ESCAPE) return { ...view, filter: '', isTyping: false }
  if (key === '\x7f' || key === '\b') return { ...view, filter: view.filter.slice(0, -1) }
  return /^[\w.-]$/.test(key) ? { ...view, filter: (view.filter + key).slice(0, FILTER_CHARS_MAX) } : view
}

function isEnter(key: string): boolean {
  return key === '\r' || key === '\n'
}
