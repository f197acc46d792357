// A process reads its role from an inherited socket, which these variables name. The Go package internal/takeover
// specifies the protocol.
export const ROLE_VARIABLES = ["MOBULA_ROLE", "MOBULA_ROLE_FD", "MOBULA_ROLE_PROOF"] as const;
/** Version of the message on that socket. */
export const ROLE_VERSION = 1;
