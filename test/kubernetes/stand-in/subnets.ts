/** The addresses of pods and Services, from the ranges that are reserved for documentation. The machines have number 1. */
export const ipv4 = { address: (number: number) => `192.0.2.${number}`, mask: '24', services: '198.51.100.0/24' }
export const ipv6 = {
  address: (number: number) => `2001:db8::${number}`,
  mask: '64 nodad',
  services: '2001:db8:1::/112',
}

export type Subnet = typeof ipv4
