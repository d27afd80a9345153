// Reads and writes the recorded examples. The file has one line per operation, so that changes merge.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { OperationExample } from './example-session.ts'

const FILE = join(import.meta.dir, '../../../../openapi/examples.json')

/** Returns the examples by operation id. */
export function readRecordings(): Record<string, OperationExample | undefined> {
  return JSON.parse(readFileSync(FILE, 'utf8')) as Record<string, OperationExample>
}

export function writeRecordings(examples: ReadonlyMap<string, OperationExample>): void {
  const lines = [...examples].map(([id, example]) => `"${id}": ${JSON.stringify(example)}`)
  writeFileSync(FILE, `{\n${lines.join(',\n')}\n}\n`)
}
