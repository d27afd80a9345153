// Arranges the long lists of commands in the help by task, with the everyday tasks first.

import type { Command } from 'commander'

type Groups = Readonly<Record<string, readonly string[]>>

/** The headings of each parent command, with their commands. Both appear in this order. */
const HELP_GROUPS: Readonly<Record<string, Groups | undefined>> = {
  naru: {
    'Get started': ['serve', 'demo', 'help'],
    'Records and topics': ['produce', 'consume', 'topic', 'group', 'value', 'webhook', 'transaction'],
    Jobs: ['job', 'work', 'queue', 'explain', 'schedule'],
    'Deploy and secure': ['apply', 'export', 'key', 'ticket', 'access'],
    Operate: ['cluster', 'top', 'ready', 'doctor', 'backup', 'archive', 'bench'],
    'Set up your shell': ['profile', 'completion'],
    'Diagnose and recover': ['debug', 'dump', 'rejoin', 'restore'],
  },
  queue: {
    'Manage queues': ['create', 'list', 'describe', 'pause', 'resume', 'order', 'purge', 'delete', 'help'],
    'Find and cancel jobs': ['jobs', 'job', 'result', 'cancel'],
    'Handle failed jobs': ['reasons', 'attempts', 'retry', 'redrive', 'discard'],
    'Push to a URL': ['push', 'test', 'resend', 'rotate-secret', 'stop-push'],
    'Receive by hand': ['receive', 'postpone', 'visibility', 'records'],
  },
  cluster: {
    Inspect: ['health', 'status', 'events', 'changes', 'moves', 'help'],
    Maintain: ['upgrade', 'drain', 'balance', 'reassign', 'leader', 'add-voter'],
    'Recover from a loss': ['replace', 'forget', 'remove-voter', 'recover', 'recover-quorum'],
  },
}

/** Groups the commands of the program and of its top-level commands. A command without a group is listed last. */
export function groupCommandsInHelp(program: Command): void {
  for (const parent of [program, ...program.commands]) {
    const groups = HELP_GROUPS[parent.name()]
    if (groups === undefined) continue
    const help = parent.createHelp()
    parent.configureHelp({
      // Commander calls this for the options too, which keep their own groups.
      groupItems: (all, visible, groupOf) => {
        if (all !== parent.commands) return help.groupItems(all, visible, groupOf)
        const byName = new Map(visible.map((command) => [command.name(), command]))
        const grouped = new Map<string, typeof visible>()
        for (const [heading, names] of Object.entries(groups)) {
          grouped.set(
            `${heading}:`,
            names.flatMap((name) => byName.get(name) ?? []),
          )
          for (const name of names) byName.delete(name)
        }
        return grouped.set('Other commands:', [...byName.values()])
      },
    })
  }
}
