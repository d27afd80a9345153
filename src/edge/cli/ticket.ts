// `naru ticket revoke`: ends the access that users have through their tickets.

import type { Command } from 'commander'
import type { TicketRevocation } from '../../../openapi/client/types.gen.ts'
import { escapeControlChars, limits } from '../../core/foundation/base/index.ts'
import { ApiClient, type ApiClientOptions } from './api-client.ts'
import { print, printJson } from './output.ts'
import { addConnectionOptions } from './remote-command.ts'

interface RevokeOptions extends ApiClientOptions {
  creator?: string
  json?: boolean
}

export function addTicketCommand(program: Command): void {
  const command = program
    .command('ticket')
    .description('manage the tickets of web pages')
    .command('revoke <subjects...>')
    .description(`end the tickets of up to ${limits.REVOCATION_SUBJECTS_MAX} users, and close their connections`)
    .option('--creator <principal>', 'end only the tickets that this principal has created, such as key:ID')
  addConnectionOptions(command)
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  naru ticket revoke ann --key-file chat.key')
    .action(revokeTickets)
}

async function revokeTickets(subjects: string[], options: RevokeOptions): Promise<void> {
  const request = { subjects, creator: options.creator }
  const result = await new ApiClient(options).call<TicketRevocation>('POST', '/v1/tickets/revoke', request)
  if (options.json === true) return printJson(result)
  const creator = result.creator === '*' ? 'anyone' : result.creator
  const topics = result.topics === undefined ? '' : ` for ${result.topics.join(', ')}`
  for (const subject of result.subjects)
    await print(`revoked the tickets of ${escapeControlChars(subject)} that ${creator} has created${topics}\n`)
}
