/** The injectable source of randomness: the machine's in production, seeded in the simulator. */
export interface Random {
  bytes(length: number): Buffer
}
