/** The resident memory of a process, as Linux counts it. */
import { readFileSync } from 'node:fs'

export const residentBytes = (pid: number): number => statusBytes(pid, 'VmRSS')
export const peakResidentBytes = (pid: number): number => statusBytes(pid, 'VmHWM')

function statusBytes(pid: number, name: string): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return Number(new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(status)?.[1]) * 1024
}
