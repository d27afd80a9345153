// Saves the output of the brokers that tests start, so that `scripts/test` can print it beside each failure.

import { expect } from 'bun:test'
import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/** The environment variable that names the folder of the logs. Without it, nothing is saved. */
export const BROKER_LOGS_VARIABLE = 'NARU_BROKER_LOGS'
/** The limits apply to each broker, so that a noisy one cannot hide the others. */
const LINES_SHOWN_MAX = 80
const EARLIER_LINES_SHOWN_MAX = 15

interface Chunk {
  readonly test: string
  readonly broker: string
  readonly text: string
}

/** Returns a function that saves output of `broker` under the test that is running at that time. */
export function openBrokerLog(broker: string): (text: string) => void {
  const folder = process.env[BROKER_LOGS_VARIABLE]
  if (folder === undefined) return () => {}
  return (text) => {
    const { testPath = Bun.main, currentTestName = '' } = expect.getState()
    appendFileSync(logPath(folder, testPath), `${JSON.stringify({ test: currentTestName, broker, text })}\n`)
  }
}

/**
 * Returns what each broker logged during a test, after a few of its earlier lines. If nothing was logged under the test's
 * name, as in a hook or a concurrent test, it returns the end of each log of the file's last brokers.
 */
export function describeBrokerLogs(folder: string, testPath: string, test: string): string {
  const path = logPath(folder, testPath)
  if (!existsSync(path)) return ''
  const chunks: Chunk[] = Bun.JSONL.parse(readFileSync(path, 'utf8'))
  const isOwn = (chunk: Chunk): boolean => chunk.test.endsWith(test)
  const [first, last] = [chunks.findIndex(isOwn), chunks.findLastIndex(isOwn)]
  const during = first < 0 ? chunks : chunks.slice(first, last + 1)
  const brokers = [...new Set(during.map(({ broker }) => broker))].slice(first < 0 ? -6 : 0)
  const describe = (broker: string): string[] => {
    const linesOf = (part: Chunk[]): string[] =>
      part
        .flatMap((chunk) => (chunk.broker === broker ? [chunk.text] : []))
        .join('')
        .split('\n')
        .filter((line) => line !== '')
    const lines = linesOf(during)
    const before =
      lines.length > LINES_SHOWN_MAX
        ? [`(${lines.length - LINES_SHOWN_MAX} earlier lines are omitted)`]
        : linesOf(chunks.slice(0, Math.max(first, 0))).slice(-EARLIER_LINES_SHOWN_MAX)
    return [`--- ${broker}`, ...before, ...lines.slice(-LINES_SHOWN_MAX)]
  }
  return brokers.flatMap(describe).join('\n')
}

function logPath(folder: string, testPath: string): string {
  return join(folder, `${Bun.hash(testPath)}.jsonl`)
}
