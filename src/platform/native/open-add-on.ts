/** Loads an add-on that `add-on.ts` has compiled and tested. Works in any thread. */
export function openAddOn<Exports>(path: string): Exports {
  const loaded = { exports: {} as Exports }
  process.dlopen(loaded, path)
  return loaded.exports
}
