// What other brokers ask coordinators here, given to the room that it is for.

import type { Archives } from '../../archive/index.ts'
import type { AskHere } from '../../coordinator/index.ts'
import type { Groups } from '../../groups/index.ts'
import type { Queues } from '../../queues/index.ts'
import type { Schedules } from '../../schedules/index.ts'
import type { Transactions } from '../../transactions/index.ts'

interface CoordinatingRooms {
  readonly groups: Groups
  readonly queues: Queues
  readonly transactions: Transactions
  readonly archives: Archives
  readonly schedules: Schedules
}

export function servedCoordinators({ groups, queues, transactions, archives, schedules }: CoordinatingRooms): AskHere {
  return (command) => {
    switch (command.kind) {
      case 'needed-offsets':
        return command.by === 'groups' ? groups.neededHere(command) : queues.neededHere(command)
      case 'hold':
        return groups.holdHere(command)
      case 'settle':
        return groups.settleHere(command)
      case 'keep-scheduled':
        return schedules.keepHere(command)
      case 'read-archive':
      case 'begin-upload':
      case 'add-part':
      case 'raise-archive':
      case 'adopt-parts':
        return archives.askHere(command)
      default:
        return transactions.ask(command)
    }
  }
}
