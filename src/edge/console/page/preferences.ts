// The user's theme and time zone preferences, which are the only data that the console stores in the browser.

import { signal } from '@preact/signals'

export type Theme = 'system' | 'light' | 'dark'
export type Zone = 'local' | 'UTC'

export const theme = signal<Theme>(kept('theme', ['system', 'light', 'dark']))
/** Incremented whenever the page colours change, so that charts can redraw. */
export const look = signal(0)
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => look.value++)
export const zone = signal<Zone>(kept('zone', ['local', 'UTC']))

export function setTheme(wanted: Theme): void {
  theme.value = wanted
  localStorage.setItem('naru.theme', wanted)
  dress()
}

export function setZone(wanted: Zone): void {
  zone.value = wanted
  localStorage.setItem('naru.zone', wanted)
}

/** Applies the selected theme to the document. For `system`, the style sheet follows the system colour scheme. */
export function dress(): void {
  document.documentElement.dataset['theme'] = theme.value
  look.value++
}

function kept<Choice extends string>(name: string, choices: readonly Choice[]): Choice {
  const found = localStorage.getItem(`naru.${name}`)
  return choices.find((choice) => choice === found) ?? choices[0]
}
