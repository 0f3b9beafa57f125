/** The C compiler that builds for an architecture (`x64` or `arm64`) on this machine, and the Debian packages that have it. */
export function compilerFor(arch: string): { readonly command: string; readonly packages: string } {
  if (arch === process.arch) return { command: 'cc', packages: 'gcc libc6-dev' }
  return arch === 'x64'
    ? { command: 'x86_64-linux-gnu-gcc', packages: 'gcc-x86-64-linux-gnu libc6-dev-amd64-cross' }
    : { command: 'aarch64-linux-gnu-gcc', packages: 'gcc-aarch64-linux-gnu libc6-dev-arm64-cross' }
}
