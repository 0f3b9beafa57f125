/** Files that Finder and Explorer leave in a folder, and those in which macOS keeps the attributes of another file. */
export const isDesktopFile = (name: string): boolean => /^(?:\.DS_Store|\._.*|desktop\.ini|Thumbs\.db)$/i.test(name)
