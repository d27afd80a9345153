// Derives the settings that apply to a topic from its description, so that the CLI and the console show the same values.

interface DescribedTopic {
  readonly config: Readonly<Record<string, { readonly value: number | string; readonly source: string }>>
  readonly partitions: readonly { readonly replicas: readonly number[] }[]
}

/** The API reports the default of `minInSyncReplicas` as it is declared, but the number of replicas caps it. */
export function appliedConfigOf<Topic extends DescribedTopic>({ config, partitions }: Topic): Topic['config'] {
  const { value, source } = config['minInSyncReplicas']
  if (source !== 'default') return config
  const replicaCount = Math.max(1, ...partitions.map(({ replicas }) => replicas.length))
  return { ...config, minInSyncReplicas: { value: Math.min(Number(value), replicaCount), source } }
}
