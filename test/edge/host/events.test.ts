import { expect, test } from 'bun:test'
import { createLogLineEventSink } from '../../../src/edge/host/index.ts'

const NOW_MS = Date.UTC(2026, 0, 2, 3, 4, 5, 6)

function formatLogLine(format: 'text' | 'coloured' | 'json', why = 'torn\ntail'): string {
  let line = ''
  createLogLineEventSink(
    format,
    (written) => (line += written),
    () => NOW_MS,
  )('warn', 'log cut', { topic: 'a', bytes: 12, why, error: null })
  return line
}

test('the JSON log format writes one object per line', () => {
  const line = formatLogLine('json')
  expect(line).toEndWith('}\n')
  expect(JSON.parse(line)).toEqual({
    time: '2026-01-02T03:04:05.006Z',
    level: 'warn',
    event: 'log cut',
    topic: 'a',
    bytes: 12,
    why: 'torn\ntail',
    error: null,
  })
})

test('the text log format writes one line per event even if a value contains a newline', () => {
  const line = Bun.stripANSI(formatLogLine('text'))
  expect(line).toBe('03:04:05.006 warn  log cut topic=a bytes=12 why="torn\\ntail" error=null\n')
})

/** Contains C0 and C1 control characters, DEL, a bidirectional override and isolate, and a line separator. */
const CONTROL_CHARACTERS = '\u001b]0;owned\u0007\u007f\u009b31m\u202egnp\u2066\u2028'

test.each(['text', 'coloured', 'json'] as const)(
  'the %s log format escapes terminal control characters in values',
  (format) => {
    const line = Bun.stripANSI(formatLogLine(format, CONTROL_CHARACTERS))
    expect(line.trimEnd()).not.toMatch(/[\p{Cc}\u202e\u2066\u2028]/u)
    expect(line).toContain('\\u202egnp\\u2066\\u2028')
    if (format === 'json') expect(JSON.parse(line)).toMatchObject({ why: CONTROL_CHARACTERS })
  },
)

test('the uncoloured text log format escapes ANSI sequences in values and adds none', () => {
  expect(formatLogLine('text', '\u001b[2m')).toEndWith('why="\\u001b[2m" error=null\n')
})
