// Lets the subcommands of `naru queue` take a queue with one name, which is the queue NAME of the topic NAME.

import { UsageError } from '../output.ts'
import type { AddRemoteSubcommand } from '../remote-command.ts'

/** A subcommand with an optional or repeated argument is left out, because its short form would be ambiguous. */
const TWO_NAMES = /^(\S+) <topic> <queue>(?: <(\w+)>)?$/

export const jobQueuePath = (name: string): string => `/v1/queues/${encodeURIComponent(name)}`

/** Returns a factory whose subcommands may omit the topic. Their actions get both names in either case. */
export function withOptionalTopic(sub: AddRemoteSubcommand): AddRemoteSubcommand {
  return (usage, description) => {
    const [, name, last]: (string | undefined)[] = TWO_NAMES.exec(usage) ?? []
    if (name === undefined) return sub(usage, description)
    return sub(`${name} <topic> [queue]${last === undefined ? '' : ` [${last}]`}`, description)
      .usage(`[options] [topic] <queue>${last === undefined ? '' : ` <${last}>`}`)
      .hook('preAction', (_, { args, processedArgs }) => {
        const missing = processedArgs.length - args.length
        if (missing > 1) throw new UsageError(`missing required argument '${last}'`)
        if (missing === 1) processedArgs.splice(0, Infinity, args[0], ...args)
      })
  }
}
