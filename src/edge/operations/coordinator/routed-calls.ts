// The queue and group operations that run at a coordinator.

import type { Broker } from '../broker.ts'

type Queues = Broker['queues']

/** The queue operations that run at the queue's coordinator, which may be another broker. */
export interface RoutedQueueCalls extends Pick<Queues, 'settle'> {
  isRemote(address: Parameters<Queues['receive']>[0]): boolean
  /** `settle` runs first, in the same call. The result has `lost` if that has succeeded. */
  receive(
    ...call: [...Parameters<Queues['receive']>, settle?: Parameters<Queues['settle']>[0]]
  ): ReturnType<Queues['settleAndReceive']>
}

type Groups = Broker['groups']

/** The group operations that run at the group's coordinator, which may be another broker. */
export interface RoutedGroupCalls extends Pick<Groups, 'join' | 'commit' | 'leave'> {
  isRemote(group: string): boolean
  heartbeat(
    request: Omit<Parameters<Groups['heartbeat']>[0], 'owned'> & {
      readonly owned: readonly { readonly topic: string; readonly partitions: readonly number[] }[] | null
    },
    parking: Parameters<Groups['heartbeat']>[1],
  ): ReturnType<Groups['heartbeat']>
}
