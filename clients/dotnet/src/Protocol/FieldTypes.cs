namespace Handfast;

// The types of the fields in Wire, which select the methods of Proto and Fields. A value is the number of a field.

/// <summary>An unsigned integer or an enum.</summary>
internal enum NumberField;

internal enum SignedField;

internal enum FlagField;

internal enum TextField;

internal enum BytesField;

internal enum MessageField;
