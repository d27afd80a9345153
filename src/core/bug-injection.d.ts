/**
 * Build-time flag for bug injection. It is true when running from source (bunfig.toml), so that the simulator can
 * inject bugs that its invariants must detect. It is false in the executable (scripts/build.ts), which omits the code
 * of those bugs.
 */
declare const NARU_INJECT_BUGS: boolean
