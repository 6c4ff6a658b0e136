// A page of records as a parameter of the URL, such as `before.0-120.1-98`: its direction, and where it begins in each
// partition. Offsets name the same records for everyone and at any time, which a page number would not.

export interface Page {
  /** The page has the records before the edges. Otherwise it has those from the edges on. */
  isBackward: boolean;
  edges: { partition: number; offset: bigint }[];
}

export function pageWord({ isBackward, edges }: Page): string {
  return [isBackward ? "before" : "from", ...edges.map(({ partition, offset }) => `${partition}-${offset}`)].join(".");
}

export function parsePage(word: string): Page {
  if (!/^(before|from)(\.\d+-\d+)+$/.test(word))
    throw new Error("The page in the URL is not valid. Press Search to start from the first page.");

  const [direction, ...pairs] = word.split(".");
  const edges = pairs.map((pair) => {
    const [partition = "", offset = ""] = pair.split("-");
    return { partition: Number(partition), offset: BigInt(offset) };
  });
  return { isBackward: direction === "before", edges };
}
