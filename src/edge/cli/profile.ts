// `naru profile`: manages named pairs of broker URL and key file. Profiles are stored in one file per user, which
// contains the path of each key but never the key itself.
//
// The selected profile applies if neither `--server` nor `NARU_SERVER` is set. Its key and CA apply only to its own
// broker.

import { lstatSync, readlinkSync, realpathSync, renameSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import type { Command } from 'commander'
import { isValidResourceName } from '../../core/foundation/base/index.ts'
import { CommandError, EXIT_CODES, print, printTable } from './output.ts'
import {
  createFolderForOwner,
  giveToFolderOwner,
  isVariablePath,
  readTextFile,
  rejectLiteralSecret,
} from '../host/index.ts'

export interface ConnectionProfile {
  readonly server: string
  /** Path of the API key file, or null if the broker requires no key. */
  readonly keyFile: string | null
  /** Path of the CA certificates to trust for this broker, if not those of the system. */
  readonly ca?: string
}

interface ProfilesFile {
  /** Name of the selected profile, or null if none is selected. */
  readonly used: string | null
  readonly profiles: Readonly<Record<string, ConnectionProfile>>
}

const NO_PROFILES: ProfilesFile = { used: null, profiles: {} }

export function addProfileCommand(program: Command): void {
  const profile = program.command('profile').description('manage named connection profiles (broker URL and key file)')
  profile
    .command('add <name>')
    .description('add or replace a profile')
    .requiredOption('--server <url>', 'broker URL')
    .option('--key-file <file>', 'file that contains the API key')
    .option('--ca <file>', 'CA certificates (PEM) to trust for this broker instead of the system CAs')
    .addHelpText(
      'after',
      '\nExample:\n  naru profile add shop --server https://naru.shop.example --key-file ~/shop.key',
    )
    .action(async (name: string, { server, keyFile, ca }: { server: string; keyFile?: string; ca?: string }) => {
      if (!isValidResourceName(name))
        throw new CommandError(
          `invalid profile name "${name}": use only letters, digits, dots, dashes and underscores`,
          EXIT_CODES.usage,
        )
      const { used, profiles } = readProfiles()
      const added = {
        server,
        keyFile: keyFile === undefined ? null : resolveSource(keyFile),
        ...(ca !== undefined && { ca: resolveSource(ca) }),
      }
      writeProfiles({ used, profiles: { ...profiles, [name]: added } })
      await print(`saved profile ${name}. To select it, run naru profile use ${name}\n`)
    })
  profile
    .command('use [name]')
    .description('select the default profile for all commands; omit the name to clear the selection')
    .action(async (name?: string) => {
      const { profiles } = readProfiles()
      if (name !== undefined && !Object.hasOwn(profiles, name)) throw unknownProfileError(name)
      writeProfiles({ used: name ?? null, profiles })
      await print(
        name === undefined ? 'no profile is selected\n' : `using profile ${name} (${profiles[name].server})\n`,
      )
    })
  profile
    .command('list')
    .description('list profiles; * marks the selected one')
    .action(async () => {
      const { used, profiles } = readProfiles()
      const hasCa = Object.values(profiles).some(({ ca }) => ca !== undefined)
      const rows = Object.entries(profiles).map(([name, { server, keyFile, ca = null }]) => {
        return [name === used ? '*' : '', name, server, keyFile, ...(hasCa ? [ca] : [])]
      })
      await printTable(['', 'NAME', 'SERVER', 'KEY FILE', ...(hasCa ? ['CA'] : [])], rows)
    })
  profile
    .command('remove <name>')
    .description('remove a profile without deleting its key file')
    .action(async (name: string) => {
      const { used, profiles } = readProfiles()
      if (!Object.hasOwn(profiles, name)) throw unknownProfileError(name)
      const { [name]: _, ...others } = profiles
      writeProfiles({ used: used === name ? null : used, profiles: others })
      await print(`removed profile ${name}\n`)
    })
}

function unknownProfileError(name: string): CommandError {
  return new CommandError(
    `profile "${name}" does not exist. Run naru profile list to see all profiles.`,
    EXIT_CODES.usage,
  )
}

function profilesPath(): string {
  return join(process.env['XDG_CONFIG_HOME'] || join(homedir(), '.config'), 'naru', 'profiles.json')
}

/**
 * Reads the profiles file. Throws if it exists but is invalid, so that a command never runs against an unintended
 * cluster.
 */
function readProfiles(): ProfilesFile {
  const path = profilesPath()
  let text: string
  try {
    text = readTextFile(path)
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return NO_PROFILES
    throw new CommandError(`cannot read the profiles file: ${String(error)}`)
  }
  const read = parseProfiles(text)
  if (read === null) throw new CommandError(`${path} is not a valid profiles file. Fix or delete it.`)
  return read
}

function writeProfiles(profiles: ProfilesFile): void {
  const path = followLinks(profilesPath())
  createFolderForOwner(dirname(path))
  const next = `${path}.${process.pid}`
  writeFileSync(next, `${JSON.stringify(profiles, null, 2)}\n`, { mode: 0o600 })
  giveToFolderOwner(next, dirname(path))
  renameSync(next, path)
}

/** A link, as a repository of dotfiles creates, must stay one. Its target may not exist yet. */
function followLinks(path: string): string {
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return path
  return followLinks(resolve(realpathSync(dirname(path)), readlinkSync(path)))
}

/**
 * Returns the selected profile, or null if there is none. `NARU_PROFILE` overrides the selection in the file. Errors
 * are returned instead of thrown.
 */
export function loadActiveProfile(): ConnectionProfile | CommandError | null {
  try {
    return readActiveProfile()
  } catch (error) {
    if (error instanceof CommandError) return error
    throw error
  }
}

/** Returns the key file of the selected profile, even if an option overrides it. */
export function profileKeyFile(): string | null {
  const profile = loadActiveProfile()
  return profile instanceof CommandError ? null : (profile?.keyFile ?? null)
}

function readActiveProfile(): ConnectionProfile | null {
  const { used, profiles } = readProfiles()
  const name = process.env['NARU_PROFILE'] || used
  if (name === null) return null
  if (!Object.hasOwn(profiles, name)) throw unknownProfileError(name)
  return profiles[name]
}

function parseProfiles(text: string): ProfilesFile | null {
  try {
    const { used, profiles } = JSON.parse(text) as Partial<ProfilesFile>
    const isValid = (name: string, { server, keyFile, ca = '' }: Partial<ConnectionProfile>): boolean =>
      isValidResourceName(name) &&
      typeof server === 'string' &&
      typeof ca === 'string' &&
      (keyFile === null || typeof keyFile === 'string')
    if (typeof used !== 'string' && used !== null) return null
    if (profiles === undefined || !Object.entries(profiles).every(([name, one]) => isValid(name, one))) return null
    return { used, profiles }
  } catch {
    return null
  }
}

function resolveSource(path: string): string {
  try {
    // Keys and certificates have letters of both cases. Any other name is that of a file that is created later.
    if (/[a-z]/.test(path) && /[A-Z]/.test(path)) rejectLiteralSecret(path)
  } catch (error) {
    throw new CommandError((error as Error).message)
  }
  return isVariablePath(path) ? path : resolve(path)
}
