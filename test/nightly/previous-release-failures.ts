// The tests of the latest release that fail against this build, each with the wrong result that it encoded. A listed
// test must fail. Empty the lists after a release.

export const EXPECTED_FAILURES: Record<'conformance' | 'client', Record<string, string>> = {
  conformance: {},
  client: {},
}
