// Sends a change to a topic or queue, and shows its effects first. A command that did not ask in an earlier release asks
// only with `--strict`, because scripts inherit a terminal.

import { isatty } from 'node:tty'
import type { Command } from 'commander'
import { escapeControlChars } from '../../core/foundation/base/index.ts'
import type { Effect } from '../../core/services/changes/index.ts'
import type { PlanView } from '../wire/index.ts'
import { ApiClient, type ApiClientOptions, BrokerResponseError } from './api-client.ts'
import { confirmByTypingName, SKIP_CONFIRMATION_OPTION } from './confirm.ts'
import { CommandError, print, printJson, warn } from './output.ts'

export const STRICT_OPTION = [
  '--strict',
  'require a confirmation or --yes for every harmful effect (or set NARU_STRICT=true)',
] as const

export interface ChangeOptions extends ApiClientOptions {
  json?: boolean
  yes?: boolean
  dryRun?: boolean
  strict?: boolean
}

interface ChangeCommand<Result> {
  /** The name that the user types to confirm. */
  readonly name: string
  readonly request: readonly [method: string, path: string, body?: object]
  /** Sent with the change, but not with its dry run. */
  readonly headers?: Readonly<Record<string, string>>
  /** Returns what the command asks on a terminal even without `--strict`. */
  readonly question?: () => string | Promise<string | null>
  readonly print: (result: Result) => Promise<void>
}

export function addChangeOptions(command: Command): Command {
  return command
    .option('--dry-run', 'only print what the change would do')
    .option(...STRICT_OPTION)
    .option(...SKIP_CONFIRMATION_OPTION)
}

export function isStrict({ strict }: Pick<ChangeOptions, 'strict'>): boolean {
  return strict ?? !/^(|0|false)$/i.test(process.env['NARU_STRICT'] ?? '')
}

export async function runChange<Result>(options: ChangeOptions, command: ChangeCommand<Result>): Promise<void> {
  const api = new ApiClient(options)
  const [method, path, body] = command.request
  const needsPlan = options.dryRun === true || (isStrict(options) && options.yes !== true)
  const plan =
    needsPlan || isatty(0)
      ? await api
          .call<PlanView>(method, `${path}${path.includes('?') ? '&' : '?'}dryRun=true`, body)
          .catch((error) => withoutPlan(error, needsPlan))
      : {}
  const { effects = [] } = plan
  if (options.dryRun === true) {
    const lines = new Set(effects.map(({ kind, message }) => `${kind}: ${escapeControlChars(message)}\n`))
    return options.json === true ? printJson(plan) : print([...lines].join('') || 'no harmful effects\n')
  }
  const shown = new Set(effects.filter(({ isImplied }) => needsPlan || !isImplied).map(({ message }) => message))
  for (const message of shown) warn(message)
  const question = isatty(0) && options.yes !== true ? await command.question?.() : null
  await confirmEffects(options, command.name, effects, question ?? null)
  const result = await api.call<Result & PlanView>(method, path, body, undefined, command.headers)
  for (const message of result.warnings ?? []) if (!shown.has(message)) warn(message)
  await command.print(result)
}

/** If no plan is needed, the change itself reports the broker's error. */
function withoutPlan(error: unknown, needsPlan: boolean): PlanView {
  if (needsPlan || !(error instanceof BrokerResponseError)) throw error
  return {}
}

/** Call it after the effects have been printed. Throws unless the change may proceed. */
export async function confirmEffects(
  options: ChangeOptions,
  name: string,
  effects: readonly Effect[],
  question: string | null,
): Promise<void> {
  if (options.yes === true) return
  const isRequired = isStrict(options) && effects.some(({ kind }) => kind !== 'note')
  if (isRequired && !isatty(0))
    throw new CommandError('the change has harmful effects. Nothing was changed. Pass --yes to confirm.')
  if (isRequired || question !== null)
    await confirmByTypingName(options, name, () => question ?? 'Accept these effects?')
}
