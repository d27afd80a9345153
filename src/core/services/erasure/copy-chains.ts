// Decides by topic names whether the records of a topic can be copies from the source of an erasure. It serves the copies
// from before feature level 14 whose own record is gone, so that those of another pipeline do not count as orphans.

import { COPY_SOURCES_MAX, type TopicImage } from '../../cluster/metadata/index.ts'
import { isInternalName } from '../../foundation/base/index.ts'
import type { RecordFieldSpans } from '../../storage/record/index.ts'
import { listCopyOrigins } from '../redelivery/index.ts'
import type { ErasureContext } from './context.ts'
import { confirmEnds, findRecords, listQueues } from './topic-search.ts'

export class CopyChains {
  readonly source: string
  /** The topics that may have dead letters or retries of the source, as far as the metadata and its queues say. */
  readonly copyTopics: ReadonlySet<string>
  readonly #context: ErasureContext
  readonly #answers = new Map<string, Promise<boolean>>()
  readonly #namedOrigins = new Map<string, Promise<Set<string>>>()
  #writers: Promise<Map<string, string[]>> | undefined

  constructor(context: ErasureContext, source: string, copyTopics: ReadonlySet<string>) {
    this.#context = context
    this.source = source
    this.copyTopics = copyTopics
  }

  /** Resolves to false only if every chain of copies that ends in the topic is known, and begins in another topic. */
  mayDescend(name: string): Promise<boolean> {
    return this.#answers.getOrInsertComputed(name, () => this.#follow(name))
  }

  async #follow(last: string): Promise<boolean> {
    const image = this.#context.image()
    const chain = new Set([last])
    for (const name of chain) {
      if (name === this.source) return true
      const topic = image.topicNamed(name)
      const owners = [...image.topics()].map((one) => one.name).filter((one) => isDefaultDeadLetter(name, one))
      const writers = [...((await (this.#writers ??= this.#listWriters())).get(name) ?? []), ...owners]
      const mayHaveCopies = topic === null || this.copyTopics.has(name)
      if (mayHaveCopies && writers.length === 0) return true
      // The topic may be shared with a queue that no longer exists.
      const named = topic !== null && mayHaveCopies ? await this.#readOrigins(topic) : []
      for (const one of [...writers, ...named]) chain.add(one)
    }
    return false
  }

  /** Lists, by topic, the topics whose queues store their dead letters, results or progress there. */
  async #listWriters(): Promise<Map<string, string[]>> {
    const writers = new Map<string, string[]>()
    for (const topic of [...this.#context.image().topics()].filter(({ name }) => !isInternalName(name)))
      for (const { deadLetter, results, progress } of await listQueues(this.#context, topic))
        for (const target of [deadLetter, results, progress])
          if (target !== null) writers.getOrInsert(target, []).push(topic.name)
    return writers
  }

  #readOrigins(topic: TopicImage): Promise<Set<string>> {
    return this.#namedOrigins.getOrInsertComputed(topic.name, async () => {
      const names = new Set<string>()
      const note = (record: RecordFieldSpans): false => {
        // Clients can write any number of names. The source's stands for those that exceed the limit.
        for (const origin of listCopyOrigins(record))
          names.add(names.size < COPY_SOURCES_MAX ? origin.topic : this.source)
        return false
      }
      await Array.fromAsync(findRecords(this.#context, topic, await confirmEnds(this.#context, topic), note))
      return names
    })
  }
}

/** Whether a name has the form `TOPIC.QUEUE.dead`. */
function isDefaultDeadLetter(name: string, topic: string): boolean {
  return name.startsWith(`${topic}.`) && name.slice(topic.length + 1).endsWith('.dead')
}
