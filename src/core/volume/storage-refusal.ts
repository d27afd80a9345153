/** What lies on the disk was written by a newer version, or is not what this start expects: the broker must not go on. */
export class StorageRefusal extends Error {
  constructor(
    readonly kind: 'newer-format' | 'identity-unreadable' | 'identity-missing' | 'foreign-cluster' | 'foreign-node',
    message: string,
  ) {
    super(message)
  }
}

/** The end of an error message about a data folder that cannot be used. A backup comes last, because it lacks the newest records. */
export const UNUSABLE_FOLDER_ADVICE =
  'if the cluster has other brokers, copy their data to an empty folder: naru rejoin --as-new. ' +
  'Restore a backup only if no other broker has the data, because records written since the backup are then lost'
