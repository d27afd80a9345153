// Archive operations: report each broker's object storage status, verify archived objects and restore a lost cluster.

import type { ArchiveStatus, RestoreProgress } from '../../../../core/services/archive/index.ts'
import { ArchiveError } from '../../../../core/foundation/ports/index.ts'
import {
  ArchiveStatusSchema,
  type ArchiveStatusView,
  ArchiveRestoreProgressSchema,
  type ArchiveRestoreProgressView,
  ArchiveRestoreRequestSchema,
  ArchiveVerifyResultSchema,
  type ArchiveVerifyResultView,
  ArchiveVerifyRequestSchema,
} from './schemas.ts'
import { Problem, parseJsonWithSchema } from '../../../wire/index.ts'
import {
  jsonResponse,
  problemResponse,
  fanOutToBrokers,
  isForwardedRequest,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
} from '../../../http/index.ts'

export const archiveOperations: readonly ControlOperation[] = [
  {
    id: 'getArchive',
    method: 'GET',
    path: '/v1/archive',
    leader: 'any',
    tag: 'operations',
    summary: 'Get the archive state of every broker and the amount of unarchived data',
    responses: { 200: { about: 'The archive state of each reachable broker.', shape: ArchiveStatusSchema } },
    problems: [],
    run: getArchive,
  },
  {
    id: 'verifyArchive',
    method: 'POST',
    path: '/v1/archive/verify',
    leader: 'any',
    tag: 'operations',
    summary: "Verify the checksums of a partition's archived objects, one page per request",
    body: { shape: ArchiveVerifyRequestSchema, isOptional: false },
    responses: {
      200: {
        about:
          'The verification result for this page of archived objects, and the offset at which the next page starts.',
        shape: ArchiveVerifyResultSchema,
      },
    },
    problems: ['malformed', 'invalid', 'unknown-topic', 'archive-conflict', 'archive-unavailable', 'loading'],
    run: verifyArchive,
  },
  {
    id: 'restoreArchive',
    method: 'POST',
    path: '/v1/archive/restore',
    leader: 'any',
    tag: 'operations',
    summary: 'Restore the archive of a lost cluster into an empty cluster, or check the progress of that restore',
    body: { shape: ArchiveRestoreRequestSchema, isOptional: true },
    responses: { 200: { about: 'The progress of the restore.', shape: ArchiveRestoreProgressSchema } },
    problems: ['malformed', 'invalid', 'archive-conflict', 'archive-unavailable'],
    run: restoreArchive,
  },
]

async function getArchive(path: ControlPathDeps, call: ControlRequestContext): Promise<Response> {
  const { archives } = path.broker
  const { records, oldestMs } = await archives.unarchived()
  const unarchived = { records, oldestSeconds: Math.round(oldestMs / 1_000) }
  const brokers: ArchiveStatusView['brokers'] = [{ ...brokerArchiveView(path.nodeId, archives.status), unarchived }]
  if (!isForwardedRequest(call)) {
    for (const { view } of await fanOutToBrokers<ArchiveStatusView>(path, call)) brokers.push(...(view?.brokers ?? []))
  }
  return jsonResponse({ brokers: brokers.sort((a, b) => a.broker - b.broker) } satisfies ArchiveStatusView)
}

function brokerArchiveView(broker: number, status: ArchiveStatus | null): ArchiveStatusView['brokers'][number] {
  if (status === null) {
    const pending = { partitions: 0, bytes: 0, oldestSeconds: 0 }
    return { broker, address: null, state: 'none', detail: null, since: null, pending }
  }
  const { address, state, problem, pending } = status
  const { partitions, bytes, oldestMs } = pending
  return {
    broker,
    address,
    state,
    detail: problem?.why ?? null,
    since: toIsoTime(problem?.sinceMs ?? null),
    pending: { partitions, bytes, oldestSeconds: Math.round(oldestMs / 1_000) },
  }
}

async function verifyArchive({ broker }: ControlPathDeps, { body }: ControlRequestContext): Promise<Response> {
  const given = parseJsonWithSchema(ArchiveVerifyRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const { topic, partition, from = 0 } = given
  const topicId = broker.image.topicNamed(topic)?.id
  if (topicId === undefined)
    return problemResponse(new Problem('unknown-topic', `Topic "${topic}" does not exist`, { topic }))
  try {
    const verified = await broker.archives.verify({ topicId, partition }, from)
    if (verified === 'no-storage') return problemResponse(noArchiveProblem())
    if (verified === 'loading') return problemResponse(new Problem('loading', 'The archive metadata is still loading'))
    return jsonResponse({ ...verified, damaged: [...verified.damaged] } satisfies ArchiveVerifyResultView)
  } catch (error) {
    if (error instanceof ArchiveError) return problemResponse(archiveUnavailableProblem(error.message))
    throw error
  }
}

async function restoreArchive({ broker }: ControlPathDeps, { body }: ControlRequestContext): Promise<Response> {
  const given = body.length === 0 ? {} : parseJsonWithSchema(ArchiveRestoreRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const progress = await broker.archives.restore({
    takeOver: given.takeOver === true,
    acceptDataLoss: given.acceptDataLoss === true,
  })
  if (progress === null) return problemResponse(noArchiveProblem())
  if (progress.state === 'refused') return problemResponse(restoreProblem(progress))
  const { state, objects, bytes, topics, emptyTopics, groups, unknownObjects, seenAt, lastRecordAt } = progress
  const view: ArchiveRestoreProgressView = {
    state,
    objects,
    bytes,
    topics,
    emptyTopics,
    groups,
    unknownObjects,
    skippedObjects: progress.skippedObjects,
    seenAt: toIsoTime(seenAt),
    lastRecordAt: toIsoTime(lastRecordAt),
    warnings: progress.warnings,
  }
  return jsonResponse(view)
}

function restoreProblem({ why, detail }: Readonly<RestoreProgress>): Problem {
  return why === 'storage'
    ? archiveUnavailableProblem(detail)
    : new Problem('archive-conflict', `Restore failed: ${detail}`, { why })
}

function noArchiveProblem(): Problem {
  const detail = 'This broker has no archive. Start it with --archive'
  return new Problem('archive-conflict', detail, { why: 'no-storage' })
}

function archiveUnavailableProblem(why: string): Problem {
  return new Problem('archive-unavailable', `The archive is unavailable: ${why}`)
}

function toIsoTime(ms: number | null): string | null {
  return ms === null ? null : new Date(ms).toISOString()
}
