// Asks for previews of long values, so that polling a list does not download large records again and again.

/** The `preview` parameter of the lists of jobs and delayed records. */
export const LIST_PREVIEW_SIZE = '64KiB'
