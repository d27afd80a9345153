// Numbers, sizes and times as people read them. Counts get commas; offsets, which are copied, never do.

import { zone } from '../preferences.ts'

export function count(value: number): string {
  return value.toLocaleString('en')
}

/** `3 records`, `1 record`. */
export function counted(value: number, noun: string): string {
  return `${count(value)} ${value === 1 ? noun : `${noun}s`}`
}

const SIZES = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']

export function bytes(value: number): string {
  const step = value < 1 ? 0 : Math.min(Math.floor(Math.log2(value) / 10), SIZES.length - 1)
  const scaled = value / 1024 ** step
  return `${scaled.toFixed(step === 0 || scaled >= 100 ? 0 : 1)} ${SIZES[step]}`
}

/** Of records or bytes a second: small ones keep a digit. */
export function rate(value: number): string {
  return value >= 10 || Number.isInteger(value) ? count(Math.round(value)) : value.toFixed(1)
}

/** For an axis: `12k`. */
export function short(value: number): string {
  return value >= 10_000 ? `${count(Math.round(value / 1_000))}k` : rate(value)
}

const SPANS: readonly (readonly [string, number])[] = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
]

/** `3 d`, `2 h`, `45 s`: the largest unit that fits. */
export function span(ms: number): string {
  const unit = SPANS.find(([, length]) => ms >= length)
  return unit === undefined ? `${Math.round(ms)} ms` : `${Math.floor(ms / unit[1])} ${unit[0]}`
}

/** A span that divides evenly is told by its unit, as a setting is: `7 days`, not `604800000`. */
export function exactSpan(ms: number): string {
  const unit = SPANS.find(([, length]) => ms >= length && ms % length === 0)
  return unit === undefined ? `${count(ms)} ms` : `${count(ms / unit[1])} ${unit[0]}`
}

export function ago(then: number, now = Date.now()): string {
  const ms = now - then
  return ms < 1_000 ? 'just now' : `${span(ms)} ago`
}

/** The time of day, to the millisecond. */
export function clock(ms: number): string {
  return inZone(ms).slice(11, 23)
}

/** `2026-12-21 20:45:47.123` */
export function dateTime(ms: number): string {
  return inZone(ms).slice(0, 23).replace('T', ' ')
}

/** `UTC`, or how far the reader is from it: `UTC+2`. */
export function zoneName(): string {
  if (zone.value === 'UTC') return 'UTC'
  const minutes = -new Date().getTimezoneOffset()
  const hours = `${Math.floor(Math.abs(minutes) / 60)}`
  const rest = Math.abs(minutes) % 60
  if (minutes === 0) return 'UTC'
  return `UTC${minutes < 0 ? '−' : '+'}${hours}${rest === 0 ? '' : `:${String(rest).padStart(2, '0')}`}`
}

function inZone(ms: number): string {
  const shift = zone.value === 'UTC' ? 0 : new Date(ms).getTimezoneOffset() * 60_000
  return new Date(ms - shift).toISOString()
}

/** Text of others, with what turns the direction of writing spelt out: obeyed, it would show other words than those that are stored. */
export function spelt(text: string): string {
  return text.replaceAll(/[\u202A-\u202E\u2066-\u2069]/g, (mark) => `\\u${mark.charCodeAt(0).toString(16)}`)
}
