// The ticks of a plot's value axis. Formatting each tick separately would mix units, as in "500 ms, 1 s", so the top of
// the axis chooses one unit for all of them, and the ticks are round numbers in that unit.

const INTERVALS_MAX = 5;

export interface Unit {
  size: number;
  /** Follows the number, and includes any space between them. */
  suffix: string;
}

/** In ascending order of size. */
export type Units = [Unit, ...Unit[]];

function powersOfThousand(first: string, ...others: string[]): Units {
  return [{ size: 1, suffix: first }, ...others.map((suffix, index) => ({ size: 1000 ** (index + 1), suffix }))];
}

export const COUNT_UNITS: Units = powersOfThousand("", "K", "M", "B", "T");
export const BYTE_UNITS: Units = powersOfThousand(" B", " kB", " MB", " GB", " TB", " PB");
export const SECOND_UNITS: Units = [
  { size: 0.001, suffix: " ms" },
  { size: 1, suffix: " s" },
  { size: 60, suffix: " min" },
  { size: 3_600, suffix: " h" },
  { size: 86_400, suffix: " days" },
];

export function perSecond([first, ...others]: Units): Units {
  const rate = ({ size, suffix }: Unit): Unit => ({ size, suffix: `${suffix}/s` });
  return [rate(first), ...others.map(rate)];
}

function unitOf(units: Units, top: number): Unit {
  return units.findLast(({ size }) => size <= top) ?? units[0];
}

/** The ticks of an axis from 0 to `top`. */
export function axisTicks(units: Units, top: number): number[] {
  const { size } = unitOf(units, top);
  const stepMin = top / size / INTERVALS_MAX;
  const magnitude = 10 ** Math.floor(Math.log10(stepMin));
  const step = size * magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= stepMin) ?? 10);

  return Array.from({ length: Math.floor(top / step) + 1 }, (_, index) => index * step);
}

export function axisLabels(units: Units, top: number, ticks: number[]): string[] {
  const { size, suffix } = unitOf(units, top);
  return ticks.map((tick) => `${Number((tick / size).toPrecision(6))}${suffix}`);
}
