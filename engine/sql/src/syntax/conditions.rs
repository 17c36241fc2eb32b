//! The names of error conditions in `RAISE` and `EXCEPTION WHEN`.

use crate::base::{SqlResult, SqlState, sqlstate};

/// The SQLSTATE that `condition` is or names.
pub(crate) fn find_sqlstate(condition: &str) -> SqlResult<SqlState> {
    if let Some(code) = SqlState::parse(condition) {
        return Ok(code);
    }
    Ok(match condition {
        "feature_not_supported" => sqlstate::FEATURE_NOT_SUPPORTED,
        "invalid_grantor" => sqlstate::INVALID_GRANTOR,
        "invalid_grant_operation" => sqlstate::INVALID_GRANT_OPERATION,
        "invalid_role_specification" => sqlstate::INVALID_ROLE_SPECIFICATION,
        "diagnostics_exception" => sqlstate::DIAGNOSTICS_EXCEPTION,
        "stacked_diagnostics_accessed_without_active_handler" => {
            sqlstate::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER
        }
        "case_not_found" => sqlstate::CASE_NOT_FOUND,
        "cardinality_violation" => sqlstate::CARDINALITY_VIOLATION,
        "data_exception" => sqlstate::DATA_EXCEPTION,
        "string_data_right_truncation" => sqlstate::STRING_DATA_RIGHT_TRUNCATION,
        "numeric_value_out_of_range" => sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
        "null_value_not_allowed" => sqlstate::NULL_VALUE_NOT_ALLOWED,
        "error_in_assignment" => sqlstate::ERROR_IN_ASSIGNMENT,
        "invalid_datetime_format" => sqlstate::INVALID_DATETIME_FORMAT,
        "datetime_field_overflow" => sqlstate::DATETIME_FIELD_OVERFLOW,
        "invalid_time_zone_displacement_value" => sqlstate::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
        "escape_character_conflict" => sqlstate::ESCAPE_CHARACTER_CONFLICT,
        "invalid_use_of_escape_character" => sqlstate::INVALID_USE_OF_ESCAPE_CHARACTER,
        "invalid_escape_octet" => sqlstate::INVALID_ESCAPE_OCTET,
        "zero_length_character_string" => sqlstate::ZERO_LENGTH_CHARACTER_STRING,
        "most_specific_type_mismatch" => sqlstate::MOST_SPECIFIC_TYPE_MISMATCH,
        "sequence_generator_limit_exceeded" => sqlstate::SEQUENCE_GENERATOR_LIMIT_EXCEEDED,
        "substring_error" => sqlstate::SUBSTRING_ERROR,
        "division_by_zero" => sqlstate::DIVISION_BY_ZERO,
        "invalid_preceding_or_following_size" => sqlstate::INVALID_PRECEDING_OR_FOLLOWING_SIZE,
        "invalid_argument_for_ntile_function" => sqlstate::INVALID_ARGUMENT_FOR_NTILE_FUNCTION,
        "interval_field_overflow" => sqlstate::INTERVAL_FIELD_OVERFLOW,
        "invalid_argument_for_nth_value_function" => {
            sqlstate::INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION
        }
        "invalid_character_value_for_cast" => sqlstate::INVALID_CHARACTER_VALUE_FOR_CAST,
        "invalid_escape_character" => sqlstate::INVALID_ESCAPE_CHARACTER,
        "invalid_regular_expression" => sqlstate::INVALID_REGULAR_EXPRESSION,
        "invalid_argument_for_logarithm" => sqlstate::INVALID_ARGUMENT_FOR_LOGARITHM,
        "invalid_argument_for_power_function" => sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION,
        "invalid_argument_for_width_bucket_function" => {
            sqlstate::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION
        }
        "invalid_row_count_in_limit_clause" => sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
        "invalid_row_count_in_result_offset_clause" => {
            sqlstate::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE
        }
        "character_not_in_repertoire" => sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
        "invalid_parameter_value" => sqlstate::INVALID_PARAMETER_VALUE,
        "unterminated_c_string" => sqlstate::UNTERMINATED_C_STRING,
        "invalid_escape_sequence" => sqlstate::INVALID_ESCAPE_SEQUENCE,
        "string_data_length_mismatch" => sqlstate::STRING_DATA_LENGTH_MISMATCH,
        "trim_error" => sqlstate::TRIM_ERROR,
        "array_subscript_error" => sqlstate::ARRAY_SUBSCRIPT_ERROR,
        "invalid_tablesample_repeat" => sqlstate::INVALID_TABLESAMPLE_REPEAT,
        "invalid_tablesample_argument" => sqlstate::INVALID_TABLESAMPLE_ARGUMENT,
        "duplicate_json_object_key_value" => sqlstate::DUPLICATE_JSON_OBJECT_KEY_VALUE,
        "invalid_json_text" => sqlstate::INVALID_JSON_TEXT,
        "non_unique_keys_in_a_json_object" => sqlstate::NON_UNIQUE_KEYS_IN_A_JSON_OBJECT,
        "too_many_json_array_elements" => sqlstate::TOO_MANY_JSON_ARRAY_ELEMENTS,
        "too_many_json_object_members" => sqlstate::TOO_MANY_JSON_OBJECT_MEMBERS,
        "floating_point_exception" => sqlstate::FLOATING_POINT_EXCEPTION,
        "invalid_text_representation" => sqlstate::INVALID_TEXT_REPRESENTATION,
        "invalid_binary_representation" => sqlstate::INVALID_BINARY_REPRESENTATION,
        "bad_copy_file_format" => sqlstate::BAD_COPY_FILE_FORMAT,
        "untranslatable_character" => sqlstate::UNTRANSLATABLE_CHARACTER,
        "nonstandard_use_of_escape_character" => sqlstate::NONSTANDARD_USE_OF_ESCAPE_CHARACTER,
        "integrity_constraint_violation" => sqlstate::INTEGRITY_CONSTRAINT_VIOLATION,
        "restrict_violation" => sqlstate::RESTRICT_VIOLATION,
        "not_null_violation" => sqlstate::NOT_NULL_VIOLATION,
        "foreign_key_violation" => sqlstate::FOREIGN_KEY_VIOLATION,
        "unique_violation" => sqlstate::UNIQUE_VIOLATION,
        "check_violation" => sqlstate::CHECK_VIOLATION,
        "exclusion_violation" => sqlstate::EXCLUSION_VIOLATION,
        "invalid_cursor_state" => sqlstate::INVALID_CURSOR_STATE,
        "invalid_transaction_state" => sqlstate::INVALID_TRANSACTION_STATE,
        "active_sql_transaction" => sqlstate::ACTIVE_SQL_TRANSACTION,
        "read_only_sql_transaction" => sqlstate::READ_ONLY_SQL_TRANSACTION,
        "schema_and_data_statement_mixing_not_supported" => {
            sqlstate::SCHEMA_AND_DATA_STATEMENT_MIXING_NOT_SUPPORTED
        }
        "held_cursor_requires_same_isolation_level" => {
            sqlstate::HELD_CURSOR_REQUIRES_SAME_ISOLATION_LEVEL
        }
        "no_active_sql_transaction" => sqlstate::NO_ACTIVE_SQL_TRANSACTION,
        "in_failed_sql_transaction" => sqlstate::IN_FAILED_SQL_TRANSACTION,
        "idle_in_transaction_session_timeout" => sqlstate::IDLE_IN_TRANSACTION_SESSION_TIMEOUT,
        "triggered_data_change_violation" => sqlstate::TRIGGERED_DATA_CHANGE_VIOLATION,
        "invalid_authorization_specification" => sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
        "invalid_password" => sqlstate::INVALID_PASSWORD,
        "dependent_privilege_descriptors_still_exist" => {
            sqlstate::DEPENDENT_PRIVILEGE_DESCRIPTORS_STILL_EXIST
        }
        "dependent_objects_still_exist" => sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
        "invalid_transaction_termination" => sqlstate::INVALID_TRANSACTION_TERMINATION,
        "invalid_cursor_name" => sqlstate::INVALID_CURSOR_NAME,
        "invalid_catalog_name" => sqlstate::INVALID_CATALOG_NAME,
        "invalid_schema_name" => sqlstate::INVALID_SCHEMA_NAME,
        "transaction_rollback" => sqlstate::TRANSACTION_ROLLBACK,
        "serialization_failure" => sqlstate::SERIALIZATION_FAILURE,
        "transaction_integrity_constraint_violation" => {
            sqlstate::TRANSACTION_INTEGRITY_CONSTRAINT_VIOLATION
        }
        "statement_completion_unknown" => sqlstate::STATEMENT_COMPLETION_UNKNOWN,
        "deadlock_detected" => sqlstate::DEADLOCK_DETECTED,
        "syntax_error_or_access_rule_violation" => sqlstate::SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION,
        "insufficient_privilege" => sqlstate::INSUFFICIENT_PRIVILEGE,
        "syntax_error" => sqlstate::SYNTAX_ERROR,
        "invalid_name" => sqlstate::INVALID_NAME,
        "invalid_column_definition" => sqlstate::INVALID_COLUMN_DEFINITION,
        "name_too_long" => sqlstate::NAME_TOO_LONG,
        "duplicate_column" => sqlstate::DUPLICATE_COLUMN,
        "ambiguous_column" => sqlstate::AMBIGUOUS_COLUMN,
        "undefined_column" => sqlstate::UNDEFINED_COLUMN,
        "undefined_object" => sqlstate::UNDEFINED_OBJECT,
        "duplicate_object" => sqlstate::DUPLICATE_OBJECT,
        "duplicate_alias" => sqlstate::DUPLICATE_ALIAS,
        "duplicate_function" => sqlstate::DUPLICATE_FUNCTION,
        "ambiguous_function" => sqlstate::AMBIGUOUS_FUNCTION,
        "grouping_error" => sqlstate::GROUPING_ERROR,
        "datatype_mismatch" => sqlstate::DATATYPE_MISMATCH,
        "wrong_object_type" => sqlstate::WRONG_OBJECT_TYPE,
        "invalid_foreign_key" => sqlstate::INVALID_FOREIGN_KEY,
        "cannot_coerce" => sqlstate::CANNOT_COERCE,
        "undefined_function" => sqlstate::UNDEFINED_FUNCTION,
        "generated_always" => sqlstate::GENERATED_ALWAYS,
        "reserved_name" => sqlstate::RESERVED_NAME,
        "undefined_table" => sqlstate::UNDEFINED_TABLE,
        "undefined_parameter" => sqlstate::UNDEFINED_PARAMETER,
        "duplicate_cursor" => sqlstate::DUPLICATE_CURSOR,
        "duplicate_database" => sqlstate::DUPLICATE_DATABASE,
        "duplicate_prepared_statement" => sqlstate::DUPLICATE_PREPARED_STATEMENT,
        "duplicate_schema" => sqlstate::DUPLICATE_SCHEMA,
        "duplicate_table" => sqlstate::DUPLICATE_TABLE,
        "ambiguous_parameter" => sqlstate::AMBIGUOUS_PARAMETER,
        "ambiguous_alias" => sqlstate::AMBIGUOUS_ALIAS,
        "invalid_column_reference" => sqlstate::INVALID_COLUMN_REFERENCE,
        "invalid_cursor_definition" => sqlstate::INVALID_CURSOR_DEFINITION,
        "invalid_database_definition" => sqlstate::INVALID_DATABASE_DEFINITION,
        "invalid_function_definition" => sqlstate::INVALID_FUNCTION_DEFINITION,
        "invalid_prepared_statement_definition" => sqlstate::INVALID_PREPARED_STATEMENT_DEFINITION,
        "invalid_schema_definition" => sqlstate::INVALID_SCHEMA_DEFINITION,
        "invalid_table_definition" => sqlstate::INVALID_TABLE_DEFINITION,
        "invalid_object_definition" => sqlstate::INVALID_OBJECT_DEFINITION,
        "indeterminate_datatype" => sqlstate::INDETERMINATE_DATATYPE,
        "invalid_recursion" => sqlstate::INVALID_RECURSION,
        "windowing_error" => sqlstate::WINDOWING_ERROR,
        "collation_mismatch" => sqlstate::COLLATION_MISMATCH,
        "indeterminate_collation" => sqlstate::INDETERMINATE_COLLATION,
        "with_check_option_violation" => sqlstate::WITH_CHECK_OPTION_VIOLATION,
        "insufficient_resources" => sqlstate::INSUFFICIENT_RESOURCES,
        "disk_full" => sqlstate::DISK_FULL,
        "out_of_memory" => sqlstate::OUT_OF_MEMORY,
        "too_many_connections" => sqlstate::TOO_MANY_CONNECTIONS,
        "configuration_limit_exceeded" => sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
        "program_limit_exceeded" => sqlstate::PROGRAM_LIMIT_EXCEEDED,
        "statement_too_complex" => sqlstate::STATEMENT_TOO_COMPLEX,
        "too_many_columns" => sqlstate::TOO_MANY_COLUMNS,
        "too_many_arguments" => sqlstate::TOO_MANY_ARGUMENTS,
        "object_not_in_prerequisite_state" => sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "object_in_use" => sqlstate::OBJECT_IN_USE,
        "cant_change_runtime_param" => sqlstate::CANT_CHANGE_RUNTIME_PARAM,
        "lock_not_available" => sqlstate::LOCK_NOT_AVAILABLE,
        "unsafe_new_enum_value_usage" => sqlstate::UNSAFE_NEW_ENUM_VALUE_USAGE,
        "query_canceled" => sqlstate::QUERY_CANCELED,
        "system_error" => sqlstate::SYSTEM_ERROR,
        "io_error" => sqlstate::IO_ERROR,
        "undefined_file" => sqlstate::UNDEFINED_FILE,
        "duplicate_file" => sqlstate::DUPLICATE_FILE,
        "plpgsql_error" => sqlstate::PLPGSQL_ERROR,
        "raise_exception" => sqlstate::RAISE_EXCEPTION,
        "no_data_found" => sqlstate::NO_DATA_FOUND,
        "too_many_rows" => sqlstate::TOO_MANY_ROWS,
        "assert_failure" => sqlstate::ASSERT_FAILURE,
        "internal_error" => sqlstate::INTERNAL_ERROR,
        _ => bail!(
            sqlstate::UNDEFINED_OBJECT,
            "unrecognized exception condition \"{condition}\"; use its SQLSTATE"
        ),
    })
}
