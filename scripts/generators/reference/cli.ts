// The reference page for the command line, from the same definitions as `naru help`. Options that many commands share
// are described once, and each command names only those that are not usual.

import type { Argument, Command, Option } from 'commander'
import { buildProgram } from '../../../src/edge/cli/program.ts'
import { inlineCode, joinMarkdownBlocks, markdownTable, toMarkdownSentence } from './markdown.ts'

const HELP_WIDTH = 100
/** An option is common if at least this many commands have it with the same description. */
const COMMON_COMMANDS_MIN = 5
/** The options of nearly every command that calls a broker. A command names only its differences from these. */
const USUAL_FLAGS = ['--server', '--key-file', '--ca', '--client-cert', '--client-key', '--json', '--timeout']
/** A command refers to an earlier one for the options that both have, if their help is at least this long. */
const REPEATED_CHARS_MIN = 100
/** The descriptions of arguments that only repeat their names, or that the introduction gives. */
const COMMON_ARGUMENTS = new Set([
  'topic name',
  'name of the topic',
  'partition number',
  'broker ID',
  'folder or s3://bucket/prefix',
])
const S3_OPTION = /^--s3-.*/

export async function renderCliPage(): Promise<string> {
  const program = await buildProgram('')
  const common = findCommonOptions(program)
  const rows = [...Map.groupBy(common, ({ flags }) => flags)].map(([flags, [option]]) => [
    inlineCode(flags),
    toMarkdownSentence(program.createHelp().optionDescription(option)),
  ])
  return joinMarkdownBlocks(
    '# Command line',
    'This page shows the `--help` of each command, without what other commands share. ' +
      'See [Running a broker](../operations/running.md#the-command-line) for profiles and exit codes.',
    'A `<broker>` is the id of a broker, and a `<location>` is a folder or `s3://bucket/prefix`. An option that is shown as ' +
      '`--[no-]name` also has the form `--no-name`, which takes no value, and turns the setting off or removes it.',
    '## Common options',
    `Every command accepts \`--help\`. Unless its section says otherwise, it also accepts ${listFlags(USUAL_FLAGS)}. ` +
      'Each section names the other options of this table that its command accepts.',
    markdownTable(['Option', 'Meaning'], rows),
    ...listVisibleCommands(program).flatMap((command) => renderCommandSections(command, 2, new Set(common))),
  )
}

function listVisibleCommands(parent: Command): Command[] {
  const visible = parent.createHelp().visibleCommands(parent)
  return parent.commands.filter((command) => visible.includes(command))
}

/** Returns every command's instance of each common option, those of the most frequent description first. */
function findCommonOptions(program: Command): Option[] {
  const listOptions = (command: Command): Option[] => [...command.options, ...command.commands.flatMap(listOptions)]
  const visible = listOptions(program).filter(({ hidden }) => !hidden)
  return [...Map.groupBy(visible, ({ flags, description }) => `${flags} ${description}`).values()]
    .filter(({ length }) => length >= COMMON_COMMANDS_MIN)
    .toSorted((a, b) => b.length - a.length)
    .flat()
}

function renderCommandSections(command: Command, depth: number, common: ReadonlySet<Option>): string[] {
  const heading = `${'#'.repeat(depth)} ${commandPath(command)}`
  const about = toMarkdownSentence(command.description())
  if (command.name() === 'serve') return [heading, `${about} See [Server settings](server-settings.md).`]
  if (command.commands.length > 0)
    return [heading, about, ...command.commands.flatMap((sub) => renderCommandSections(sub, 3, common))]
  const shared = command.options.filter((option) => common.has(option))
  const [sibling, repeated] = findRepeatedOptions(command, common)
  const hidden = new Set([...shared, ...repeated])
  const notes = [
    sibling === undefined ? '' : nameRepeatedOptions(sibling, repeated, common),
    nameCommonOptions(command, shared),
  ]
  return [heading, `\`\`\`text\n${captureHelpText(command, hidden)}\n\`\`\``, notes.join(' ').trim()]
}

function nameRepeatedOptions(sibling: Command, repeated: readonly Option[], common: ReadonlySet<Option>): string {
  const path = inlineCode(commandPath(sibling))
  return listOwnOptions(sibling, common).length === repeated.length
    ? `It has the options of ${path}.`
    : `Its options include ${listFlags(repeated.map(({ long }) => long!))}, as described for ${path}.`
}

function listOwnOptions(command: Command, common: ReadonlySet<Option>): Option[] {
  return command.options.filter((option) => !option.hidden && !common.has(option))
}

/** Returns the earlier command of the same group that describes most of this one's options, and those options. */
function findRepeatedOptions(command: Command, common: ReadonlySet<Option>): [Command | undefined, Option[]] {
  const describe = (option: Option): string => `${option.flags} ${command.createHelp().optionDescription(option)}`
  const own = listOwnOptions(command, common)
  const siblings = command.parent!.parent === null ? [] : command.parent!.commands
  const [best] = siblings
    .slice(0, siblings.indexOf(command))
    .map((sibling): [Command, Option[]] => {
      const described = new Set(sibling.options.map(describe))
      return [sibling, own.filter((option) => described.has(describe(option)))]
    })
    .toSorted(([, a], [, b]) => b.length - a.length)
  const isWorthReference = best !== undefined && best[1].map(describe).join().length >= REPEATED_CHARS_MIN
  return isWorthReference ? best : [undefined, []]
}

function nameCommonOptions(command: Command, shared: readonly Option[]): string {
  const flags = shared.map(({ long }) => long!.replace(S3_OPTION, '--s3-…'))
  const missing = USUAL_FLAGS.filter((flag) => !command.options.some(({ long }) => long === flag))
  const further = [...new Set(flags)].filter((flag) => !USUAL_FLAGS.includes(flag))
  if (missing.includes('--server'))
    return `[Common options](#common-options): ${flags.length > 0 ? `only ${listFlags([...new Set(flags)])}` : 'none'}.`
  const clauses = [
    ...(further.length > 0 ? [`also ${listFlags(further)}`] : []),
    ...(missing.length > 0 ? [`without ${listFlags(missing)}`] : []),
  ]
  return clauses.length === 0 ? '' : `[Common options](#common-options): ${clauses.join(', but ')}.`
}

function listFlags(flags: readonly string[]): string {
  return new Intl.ListFormat('en-GB').format(flags.map(inlineCode))
}

function commandPath(command: Command): string {
  return command.parent === null ? command.name() : `${commandPath(command.parent)} ${command.name()}`
}

/** Returns the help of a command without the `hidden` options, and with each negation on the line of its option. */
function captureHelpText(command: Command, hidden: ReadonlySet<Option>): string {
  const plain = command.createHelp()
  const options = command.options.filter((option) => !option.hidden && !hidden.has(option))
  const hasOpposite = (option: Option): boolean =>
    options.some((other) => other.negate !== option.negate && other.attributeName() === option.attributeName())
  let help = ''
  command
    .helpOption(false)
    .configureHelp({
      ...command.configureHelp(),
      visibleOptions: () => options.filter((option) => !(option.negate && hasOpposite(option))),
      optionTerm: (option) => (hasOpposite(option) ? option.flags.replace('--', '--[no-]') : option.flags),
      visibleArguments: () => plain.visibleArguments(command).filter(isArgumentExplained),
    })
    .configureOutput({ writeOut: (text) => (help += text), getOutHelpWidth: () => HELP_WIDTH })
    .outputHelp()
  return help.trim()
}

function isArgumentExplained({ description }: Argument): boolean {
  return description !== '' && !COMMON_ARGUMENTS.has(description)
}
