// Time passes between a dry run and its confirmation. If the request were simply repeated, "the last seek" or "the end of the
// log" could by then mean something other than what the dialog has shown.

/** Returns the `run` of a change whose real call is built from the result of the dry run that was shown. */
export function asPreviewed<Values extends object, Result>(
  dryRun: (values: Values) => Promise<Result>,
  apply: (shown: Result) => Promise<Result>,
): (values: Values, validateOnly: boolean) => Promise<Result> {
  // Dry runs may overlap. The dialog applies the very object of values whose result it shows.
  const results = new WeakMap<Values, Result>();
  return async (values, validateOnly) => {
    if (validateOnly) results.set(values, await dryRun(values));
    const shown = results.get(values);
    if (!shown) throw new Error("The change has not been previewed.");
    return validateOnly ? shown : apply(shown);
  };
}
