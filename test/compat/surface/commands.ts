// Extracts the commands and flags of an executable from its help texts.

import { $ } from 'bun'
import type { Command, Surface } from './surface.ts'

const OPTION = /^ {2}(-[\w-]+(?:, -[\w-]+)?)(?: ([<[]\S+))?(.*(?:\n {5,}\S.*)*)/gm
const SUBCOMMAND = /^ {2}([a-z][\w|-]*)(?: [<[]\S+)*(?: {2}|$)/gm

export async function extractCommands(binary: string, path: readonly string[] = []): Promise<Surface['commands']> {
  const name = ['naru', ...path].join(' ')
  const help = await $`${binary} ${path} --help`.nothrow().text()
  const usage = /^Usage: (.*)$/m.exec(help)?.[1] ?? ''
  // For an unknown subcommand, the executable prints the help of the parent.
  if (!usage.startsWith(name)) return {}
  const placeholders: string[] = usage.match(/[<[]\S+/g) ?? []
  const command: Command = {
    arguments: placeholders.filter((one) => one !== '[options]' && one !== '[command]'),
    options: {},
  }
  for (const [, flags, placeholder = '', description] of help.matchAll(OPTION)) {
    const listed = /\(choices:((?:\s+"[^"]+",?)+)/.exec(description)?.[1] ?? ''
    const choices = `${/^<[\w|-]+\|[\w-]+>$/.test(placeholder) ? placeholder : listed}`.match(/[\w-]+/g) ?? []
    const value = placeholder === '' ? 'none' : placeholder.startsWith('<') ? 'required' : 'optional'
    for (const flag of flags.split(', '))
      command.options[flag] = { value, repeats: placeholder.includes('...'), choices }
  }
  const subcommands = placeholders.includes('[command]') ? [...help.matchAll(SUBCOMMAND)] : []
  const children = await Promise.all(
    subcommands
      .map(([, names]) => names.split('|')[0])
      .flatMap((one) => (one === 'help' ? [] : extractCommands(binary, [...path, one]))),
  )
  return Object.fromEntries([[name, command], ...children.flatMap((child) => Object.entries(child))])
}
