// The group operations that run at a coordinator.

import type { Broker } from '../broker.ts'
import type { CommitResult } from '../rules/audited-changes.ts'

type Groups = Broker['groups']

/** The group operations that run at the group's coordinator, which may be another broker. */
export interface RoutedGroupCalls extends Pick<Groups, 'join' | 'leave'> {
  commit(request: Parameters<Groups['commit']>[0]): Promise<CommitResult>
  isRemote(group: string): boolean
  heartbeat(
    request: Omit<Parameters<Groups['heartbeat']>[0], 'owned'> & {
      readonly owned: readonly { readonly topic: string; readonly partitions: readonly number[] }[] | null
    },
    parking: Parameters<Groups['heartbeat']>[1],
  ): ReturnType<Groups['heartbeat']>
}
