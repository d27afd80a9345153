// The programs that the `run` script of this folder installs.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'

export const TOOLS = join(import.meta.dir, '../../../.tools/kafka')
const JVM = ['java', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC']
/** Starts a JVM with Kafka, its tools, Connect, Spring and the programs of clients/ on its class path. */
export const JAVA = [...JVM, '-cp', `${TOOLS}/libs/*:${TOOLS}/classes`]
export const PYTHON = join(TOOLS, 'python/bin/python')

/** Starts a JVM with the libraries and the program of one folder, which needs its own version of Kafka's client. */
export function javaWith(
  folder: 'flink' | 'mirror' | 'streams' | 'kafka-3.9' | 'client-2.8',
  scratch: string,
): string[] {
  const quiet = '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn'
  return [
    ...JVM,
    quiet,
    `-Djava.io.tmpdir=${scratch}`,
    '-cp',
    `${TOOLS}/${folder}/*:${TOOLS}/${folder}:${TOOLS}/classes`,
  ]
}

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
