// The programs that the `run` script of this folder installs.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'

export const TOOLS = join(import.meta.dir, '../../../.tools/kafka')
/** Starts a JVM with Kafka, its tools, Connect, Spring and the programs of clients/ on its class path. */
export const JAVA = ['java', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-cp', `${TOOLS}/libs/*:${TOOLS}/classes`]
export const PYTHON = join(TOOLS, 'python/bin/python')

/** Returns `path`. */
export function writeProperties(path: string, properties: Readonly<Record<string, string | number | boolean>>): string {
  writeFileSync(
    path,
    Object.entries(properties)
      .map(([name, value]) => `${name}=${value}\n`)
      .join(''),
  )
  return path
}
