// The user's theme and time zone preferences, which the console keeps in the browser's local storage.

import { signal } from '@preact/signals'

export type ThemePreference = 'system' | 'light' | 'dark'
export type TimeZonePreference = 'local' | 'UTC'

export const selectedTheme = signal<ThemePreference>(loadPreference('theme', ['system', 'light', 'dark']))
/** Incremented whenever the page colours change, so that charts can redraw. */
export const themeVersion = signal(0)
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => themeVersion.value++)
export const selectedTimeZone = signal<TimeZonePreference>(loadPreference('zone', ['local', 'UTC']))

export function setTheme(wanted: ThemePreference): void {
  selectedTheme.value = wanted
  localStorage.setItem('naru.theme', wanted)
  applyTheme()
}

export function setTimeZone(wanted: TimeZonePreference): void {
  selectedTimeZone.value = wanted
  localStorage.setItem('naru.zone', wanted)
}

/** Applies the selected theme to the document. For `system`, the style sheet follows the system colour scheme. */
export function applyTheme(): void {
  document.documentElement.dataset['theme'] = selectedTheme.value
  themeVersion.value++
}

function loadPreference<Choice extends string>(name: string, choices: readonly Choice[]): Choice {
  const found = localStorage.getItem(`naru.${name}`)
  return choices.find((choice) => choice === found) ?? choices[0]
}
