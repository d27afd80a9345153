// Lets `env:NAME` take the place of a file's path. Settings and logs then contain only the name of the variable.

import { existsSync } from 'node:fs'
import { readTextFile } from './text-file.ts'

const PREFIX = 'env:'
/** Any other name may be the secret itself, which a shell has expanded by mistake, so errors omit it. */
const PRINTABLE_NAME = /^(?![A-F\d]{16,}$)[A-Z_][A-Z\d_]{0,63}$/

/** The variables that have been read as secrets. */
const secretNames = new Set<string>()

/** Whether `path` names a variable. An existing file of the same name takes precedence. */
export function isVariablePath(path: string): boolean {
  return path.startsWith(PREFIX) && !existsSync(path)
}

/** Returns the variable that `path` names, or null if it names a file. Throws if the variable is unset or blank. */
export function readVariable(path: string): string | null {
  if (!isVariablePath(path)) return null
  const name = path.slice(PREFIX.length)
  const text = process.env[name]
  if (typeof text !== 'string' || text.trim() === '') {
    throw new Error(
      PRINTABLE_NAME.test(name)
        ? `the environment variable ${name} is not set or is empty`
        : 'the environment variable after "env:" is not set or is empty. Write its name without "$"',
    )
  }
  secretNames.add(name)
  return text
}

export function readFileOrVariable(path: string): string {
  return readVariable(path) ?? readTextFile(path)
}

/** Returns the shell command that stores the output of `command` in the file or variable that `path` names. */
export function formatStoreCommand(command: string, path: string): string {
  return isVariablePath(path) ? `export ${path.slice(PREFIX.length)}=$(${command})` : `${command} > ${path}`
}

/** Returns the environment for a child process, which lacks the variables that have been read as secrets. */
export function childEnvironment(): Record<string, string | undefined> {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !secretNames.has(name)))
}
