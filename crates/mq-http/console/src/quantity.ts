// Reads typed numbers, durations and sizes. The broker parses the units, so they are exactly those of mqctl.

import { api } from "./api";

export function parseWholeNumber(typed: string): bigint {
  if (!/^\d+$/.test(typed)) throw new Error(`“${typed}” is not a whole number of 0 or more.`);
  return BigInt(typed);
}

/** Returns a positive number of ms. */
export async function parseDuration(typed: string): Promise<bigint> {
  const { value } = await api.admin.parseQuantity({ text: { case: "duration", value: typed } });
  if (value === 0n) throw new Error("The duration must be greater than zero.");
  return value;
}

/** Returns a number of bytes. */
export async function parseSize(typed: string): Promise<bigint> {
  const { value } = await api.admin.parseQuantity({ text: { case: "size", value: typed } });
  return value;
}
