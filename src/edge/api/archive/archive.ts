// Archive operations: report each broker's object storage status, verify archived objects and restore a lost cluster.

import type { ArchiveStatus, RestoreProgress } from '../../../core/archive/index.ts'
import { ArchiveError } from '../../../core/ports/index.ts'
import {
  ArchiveShape,
  type ArchiveView,
  RestoredShape,
  type RestoredView,
  RestoreRequestShape,
  VerifiedShape,
  type VerifiedView,
  VerifyRequestShape,
} from './archive-shapes.ts'
import { Problem, readShape } from '../../wire/index.ts'
import {
  jsonAnswer,
  problemAnswer,
  askOthers,
  isPassedOn,
  type ControlCall,
  type ControlPath,
  type Operation,
} from '../../http/index.ts'

export const archiveOperations: readonly Operation[] = [
  {
    id: 'getArchive',
    method: 'GET',
    path: '/v1/archive',
    leader: 'any',
    needs: [['monitor', 'cluster']],
    tag: 'operations',
    summary: 'Get the archive state of every broker and the amount of unarchived data',
    answers: { 200: { about: 'The state of each reachable broker.', shape: ArchiveShape } },
    problems: [],
    run: getArchive,
  },
  {
    id: 'verifyArchive',
    method: 'POST',
    path: '/v1/archive/verify',
    leader: 'any',
    needs: [['operate', 'cluster']],
    tag: 'operations',
    summary: "Verify the checksums of a partition's archived objects, one page per request",
    body: { shape: VerifyRequestShape, isOptional: false },
    answers: { 200: { about: 'The result for this page and the offset of the next one.', shape: VerifiedShape } },
    problems: ['malformed', 'invalid', 'unknown-topic', 'archive-conflict', 'archive-unavailable', 'loading'],
    run: verifyArchive,
  },
  {
    id: 'restoreArchive',
    method: 'POST',
    path: '/v1/archive/restore',
    leader: 'any',
    needs: [['operate', 'cluster']],
    tag: 'operations',
    summary: 'Restore the archive of a lost cluster into an empty cluster, or poll the progress',
    body: { shape: RestoreRequestShape, isOptional: true },
    answers: { 200: { about: 'The progress of the restore.', shape: RestoredShape } },
    problems: ['malformed', 'invalid', 'archive-conflict', 'archive-unavailable'],
    run: restoreArchive,
  },
]

async function getArchive(path: ControlPath, call: ControlCall): Promise<Response> {
  const { archives } = path.broker
  const { records, oldestMs } = await archives.unarchived()
  const unarchived = { records, oldestSeconds: Math.round(oldestMs / 1_000) }
  const brokers: ArchiveView['brokers'] = [{ ...brokerArchive(path.nodeId, archives.status), unarchived }]
  if (!isPassedOn(call)) {
    for (const { view } of await askOthers<ArchiveView>(path, call)) brokers.push(...(view?.brokers ?? []))
  }
  return jsonAnswer({ brokers: brokers.sort((a, b) => a.broker - b.broker) } satisfies ArchiveView)
}

function brokerArchive(broker: number, status: ArchiveStatus | null): ArchiveView['brokers'][number] {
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
    since: timeOf(problem?.sinceMs ?? null),
    pending: { partitions, bytes, oldestSeconds: Math.round(oldestMs / 1_000) },
  }
}

async function verifyArchive({ broker }: ControlPath, { body }: ControlCall): Promise<Response> {
  const given = readShape(VerifyRequestShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const { topic, partition, from = 0 } = given
  const topicId = broker.image.topicNamed(topic)?.id
  if (topicId === undefined)
    return problemAnswer(new Problem('unknown-topic', `Topic "${topic}" does not exist`, { topic }))
  try {
    const verified = await broker.archives.verify({ topicId, partition }, from)
    if (verified === 'no-storage') return problemAnswer(noStorage())
    if (verified === 'loading') return problemAnswer(new Problem('loading', 'The archive metadata is still loading'))
    return jsonAnswer({ ...verified, damaged: [...verified.damaged] } satisfies VerifiedView)
  } catch (error) {
    if (error instanceof ArchiveError) return problemAnswer(unavailable(error.message))
    throw error
  }
}

async function restoreArchive({ broker }: ControlPath, { body }: ControlCall): Promise<Response> {
  const given = body.length === 0 ? {} : readShape(RestoreRequestShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const progress = await broker.archives.restore({
    takeOver: given.takeOver === true,
    acceptDataLoss: given.acceptDataLoss === true,
  })
  if (progress === null) return problemAnswer(noStorage())
  if (progress.state === 'refused') return problemAnswer(refusalOf(progress))
  const { state, objects, bytes, topics, emptyTopics, groups, unknownObjects, seenAt, lastRecordAt } = progress
  const view: RestoredView = {
    state,
    objects,
    bytes,
    topics,
    emptyTopics,
    groups,
    unknownObjects,
    skippedObjects: progress.skippedObjects,
    seenAt: timeOf(seenAt),
    lastRecordAt: timeOf(lastRecordAt),
  }
  return jsonAnswer(view)
}

function refusalOf({ why, detail }: Readonly<RestoreProgress>): Problem {
  return why === 'storage' ? unavailable(detail) : new Problem('archive-conflict', `Restore failed: ${detail}`, { why })
}

function noStorage(): Problem {
  const detail = 'This broker has no archive. Start it with --archive'
  return new Problem('archive-conflict', detail, { why: 'no-storage' })
}

function unavailable(why: string): Problem {
  return new Problem('archive-unavailable', `The archive is unavailable: ${why}`)
}

function timeOf(ms: number | null): string | null {
  return ms === null ? null : new Date(ms).toISOString()
}
