// Lists the wrong results of the latest release that this build corrects. Empty the list after a release.

export interface Correction {
  /** Matches the lines `CASE: DIFFERENCE` that the correction explains. It must match at least one. */
  readonly difference: RegExp
  /** The start of its upgrade step in the changelog. */
  readonly note: string
}

export const CORRECTIONS: readonly Correction[] = [
  {
    difference: /warnings\.0: "Each priority level .* became ".* Kafka clients give their records arbitrary levels\."$/,
    note: 'The warnings of a change no longer name clients before 0.11.0',
  },
  {
    difference: /config\.tickets\.value: "any" became "filtered"$/,
    note: 'From level 16, `tickets` defaults to `filtered`',
  },
  {
    difference: /\.keep(\.value)?: "recent" became "queues"$/,
    note: 'From level 16, the default of `keep` is the new value `queues`',
  },
  {
    difference: /\.cleanup\.value: "delete" became "keys"$/,
    note: 'From level 16, an indexed topic without its own `cleanup` or `retentionMs`',
  },
  {
    difference: /^purge protected data: .*\.(retentionMs|retentionBytes|cleanup)\.source: "topic" became "default"$/,
    note: 'From level 16, a topic stores the values of `--topic-defaults`',
  },
]
