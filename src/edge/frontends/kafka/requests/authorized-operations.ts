// Reports a caller's grants as the bit sets of Kafka's ACL operations, from which tools decide what to offer.

import type { AuthenticatedCaller } from '../../../auth/index.ts'
import { authorizeAction } from '../../../operations/index.ts'

const OPERATION_BITS = {
  read: 3,
  write: 4,
  create: 5,
  delete: 6,
  alter: 7,
  describe: 8,
  describeConfigs: 10,
  alterConfigs: 11,
  idempotentWrite: 12,
} as const
type Operation = keyof typeof OPERATION_BITS

function toBitSet(allowed: Partial<Record<Operation, boolean>>): number {
  const operations = (Object.keys(allowed) as Operation[]).filter((operation) => allowed[operation])
  return operations.reduce((bits, operation) => bits | (1 << OPERATION_BITS[operation]), 0)
}

/** The caller must be allowed to describe the topic. */
export function topicOperations(caller: AuthenticatedCaller, topic: string): number {
  return toBitSet({
    describe: true,
    describeConfigs: true,
    read: caller.mayOnTopic('read', topic),
    write: caller.mayOnTopic('write', topic),
    create: caller.mayOnTopic('create', topic),
    delete: caller.mayOnTopic('delete', topic),
    alter: caller.mayOnTopic('alter', topic),
    alterConfigs: caller.mayOnTopic('alter', topic),
  })
}

/** The caller must be allowed to describe the group. */
export function groupOperations(caller: AuthenticatedCaller, group: string): number {
  return toBitSet({
    describe: true,
    read: caller.mayOnGroup('consume', group),
    delete: caller.mayOnGroup('delete', group),
  })
}

export function clusterOperations(caller: AuthenticatedCaller): number {
  return toBitSet({
    describe: true,
    describeConfigs: authorizeAction(caller, 'monitor') === null,
    create: caller.mayOnSomeTopic('create'),
    idempotentWrite: caller.mayOnSomeTopic('write'),
  })
}
