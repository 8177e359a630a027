// A receiver of notifications, as the fields of a form have it.
import type { MailSecurity, ReceiverSet, ReceiverView, Severity } from "../api/types";

export interface ReceiverFields {
  way: ReceiverView["way"];
  least: Severity;
  /** Of mail. */
  to: string;
  from: string;
  security: MailSecurity;
  /** The mail server, or the receiver of SNMP. */
  server: string;
  port: number;
  user: string;
  /** Of SNMP: the receiver confirms each notification, so that a lost one is sent again. */
  confirmed: boolean;
  /** Of a webhook and of a watch URL. */
  url: string;
  proxy: string;
  /** The certificate of the authority that has issued the server's, in PEM. */
  authority: string;
  password: string;
}

export const PORTS = { mail: 587, snmp: 162, webhook: 443, "watch-url": 443 };

export const NEW: ReceiverFields = {
  way: "mail",
  least: "warning",
  to: "",
  from: "",
  security: "start-tls",
  server: "",
  port: PORTS.mail,
  user: "",
  confirmed: true,
  url: "",
  proxy: "",
  authority: "",
  password: "",
};

export function toFields(one: ReceiverView): ReceiverFields {
  const { way, least } = one;
  switch (one.way) {
    case "mail":
      return { ...NEW, way, least, to: one.to, from: one.from, security: one.security, server: one.server, port: one.port, user: one.user ?? "", authority: one.authority ?? "" };
    case "snmp":
      return { ...NEW, way, least, server: one.host, port: one.port, user: one.user ?? "", confirmed: one.confirmed };
    case "webhook":
    case "watch-url":
      return { ...NEW, way, least, url: one.url, proxy: one.proxy ?? "", authority: one.authority ?? "" };
  }
}

export function fromFields({ way, least, to, from, security, server, port, user, confirmed, url, proxy, authority, password }: ReceiverFields): ReceiverSet {
  const common = { least, password: password || null };
  switch (way) {
    case "mail":
      return { way, to, from, server, port, security, user: user || null, authority: authority || null, ...common };
    case "snmp":
      return { way, host: server, port, user: user || null, confirmed, ...common };
    case "webhook":
      return { way, url, ...(proxy && { proxy }), authority: authority || null, ...common };
    case "watch-url":
      return { way, url, ...(proxy && { proxy }), authority: authority || null, ...common };
  }
}
