/** Whether a host, with or without a port, is a loopback address. */
export const isLoopback = (host: string): boolean =>
  /^(localhost|127\.[\d.]+|\[::1\])(:\d+)?$/i.test(host);
