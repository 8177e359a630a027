// Sizes, durations, times and lists as people read them.

const SIZES = ["bytes", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** `3.5 GiB` */
export function size(bytes: number): string {
  let unit = 0;
  let value = bytes;
  while (value >= 1000 && unit < SIZES.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${unit === 0 || value >= 100 ? Math.round(value) : Number(value.toPrecision(3))} ${SIZES[unit]}`;
}

/** `45 s`, `4 min`, `5 h`, `41 days` */
export function span(seconds: number): string {
  const whole = Math.max(0, Math.round(seconds));
  if (whole < 100) return `${whole} s`;
  if (whole < 100 * 60) return `${Math.round(whole / 60)} min`;
  if (whole < 48 * 3600) return `${Math.round(whole / 3600)} h`;
  return `${Math.round(whole / 86_400)} days`;
}

/** `1 VM`, `3 VMs` */
export function count(number: number, one: string, many = `${one}s`): string {
  return `${number} ${number === 1 ? one : many}`;
}

/** `alpha`, `alpha and beta`, `alpha, beta and gamma` */
export function list(names: readonly string[]): string {
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}

/** The beginning of a sentence. */
export function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** A message of the pool as a whole sentence. Commands and these names stay as they are. */
export function sentence(text: string, names: readonly string[] = []): string {
  const [first = ""] = text.split(/[ :,']/, 1);
  return (["ev", "ev-quorumd", ...names].includes(first) ? text : capital(text)) + (/[.!?…]$/.test(text) ? "" : ".");
}

/** The part that is done, from 0 to 1. */
export function share(done: number, total: number): number {
  return done / Math.max(1, total);
}

/** A format is made when it is first used, because the start of `Intl` would delay the first page. */
function dates(options: Intl.DateTimeFormatOptions): (time: Date | number) => string {
  let format: Intl.DateTimeFormat | undefined;
  return (time) => (format ??= new Intl.DateTimeFormat("en-GB", options)).format(time);
}

const day = dates({ day: "numeric", month: "short" });
const dayAndYear = dates({ dateStyle: "medium" });

/** `10:52:45` */
export function clock(ms: number): string {
  const time = new Date(ms);
  return [time.getHours(), time.getMinutes(), time.getSeconds()].map((part) => String(part).padStart(2, "0")).join(":");
}

/** `10:52` */
function shortClock(ms: number): string {
  return clock(ms).slice(0, 5);
}

/** `10:52` today, `3 Dec, 10:52` in this year, and otherwise `3 Dec 2025` */
export function when(time: string | number, now: number): string {
  const then = new Date(time);
  const today = new Date(now);
  if (then.toDateString() === today.toDateString()) return shortClock(then.getTime());
  if (then.getFullYear() !== today.getFullYear()) return dayAndYear(then);
  return `${day(then)}, ${shortClock(then.getTime())}`;
}

/** Marks of an axis: `10:52`, or `3 Dec` where they are days apart. */
export function tick(ms: number, apartMs: number): string {
  return apartMs < 86_400_000 ? shortClock(ms) : day(ms);
}

/** `45 MB/s` */
export function rate(bytes: number): string {
  if (bytes < 1e5) return `${Math.round(bytes / 1e3)} kB/s`;
  const megabytes = bytes / 1e6;
  return `${megabytes < 10 ? megabytes.toFixed(1) : Math.round(megabytes)} MB/s`;
}
