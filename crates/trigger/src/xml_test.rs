use super::*;

const NAMESPACES: &str =
    r#"xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xmlns:xsd="http://www.w3.org/2001/XMLSchema""#;

/// The JSON of a root with this content, with single quotes for double ones.
fn members(content: &str) -> String {
    json(&format!("<?xml version=\"1.0\"?>\r\n<Invoice {NAMESPACES}>\r\n  {content}\r\n</Invoice>"))
}

fn json(body: &str) -> String {
    xml_to_json(body.as_bytes()).unwrap().replace('"', "'")
}

fn error(body: &[u8]) -> String {
    xml_to_json(body).unwrap_err().to_string()
}

#[test]
fn numbers_keep_their_digits_and_all_else_is_text() {
    let numbers = ["17", "-4", "19.90", "79228162514264337593543950335", "1E+21", "5E-324"];
    for number in numbers {
        assert_eq!(members(&format!("<a>{number}</a>")), format!("{{'a':{number}}}"));
    }
    let dates = ["2026-03-01T08:15:00.1234567+01:00", "0001-01-01T00:00:00", "2026-03-01T07:15:00Z", "2026-03-01"];
    for text in ["true", "false", "0815", "12E3", "1e5", "-0", "INF", "NaN", "PT1H30M", "AAEC/w==", " 7 ", " ", ""]
        .iter()
        .chain(&dates)
    {
        assert_eq!(members(&format!("<a>{text}</a>")), format!("{{'a':'{text}'}}"));
    }
}

#[test]
fn elements_become_objects_and_lists() {
    let table = [
        ("<Buyer>\r\n <City>Ulm</City>\r\n </Buyer>", "{'Buyer':{'City':'Ulm'}}"),
        (r#"<Total currency="EUR">9.50</Total>"#, "{'Total':{'currency':'EUR','value':9.50}}"),
        (r#"<Total currency="EUR" />"#, "{'Total':{'currency':'EUR','value':''}}"),
        (r#"<Total value="3" />"#, "{'Total':{'value':3}}"),
        (r#"<Total value="3">4</Total>"#, "{'Total':{'value':4}}"),
        ("<Total>4<value>5</value></Total>", "{'Total':{'value':5}}"),
        ("<Ids><int>1</int><int>2</int></Ids>", "{'Ids':{'int':[1,2]}}"),
        ("<Ids><int>1</int></Ids>", "{'Ids':{'int':1}}"),
        (r#"<a>1</a><b /><a x="y">2</a>"#, "{'a':[1,{'value':2,'x':'y'}],'b':''}"),
        (r#"<a id="1"><id>2</id></a>"#, "{'a':{'id':2}}"),
        ("<a>dear <b>Ann</b>!</a>", "{'a':{'b':'Ann','value':'dear !'}}"),
    ];
    for (content, expected) in table {
        assert_eq!(members(content), expected, "{content}");
    }
}

#[test]
fn declared_types_hold_for_any_number_of_items() {
    let mut types = FieldTypes::default();
    let path = ["lines", "line", "code"].map(str::to_owned);
    types.entry(&path[..2]).is_read_as_list = true;
    types.entry(&path).scalar = Some(crate::field_types::Scalar::Text);
    for (lines, expected) in [
        ("\r\n", "{'line':[]}"),
        ("<Line><Code>1.10</Code></Line>", "{'Line':[{'Code':'1.10'}]}"),
        ("<Line>1</Line><Line code='2'>3</Line>", "{'Line':[1,{'code':'2','value':3}]}"),
        ("<Line>[1]</Line>", "{'Line':'[1]'}"),
        ("<Item>1</Item>", "{'Item':1}"),
    ] {
        let json = typed_xml_to_json(format!("<a><Lines>{lines}</Lines></a>").as_bytes(), Some(&types)).unwrap();
        assert_eq!(json.replace('"', "'"), format!("{{'Lines':{expected}}}"));
    }
    assert_eq!(members("<a xsi:type='xsd:string'>1.10</a>"), "{'a':'1.10'}");
}

#[test]
fn preserved_references_are_followed_within_limits() {
    let body = |content: &str| format!("<r {NAMESPACES} xmlns:z='{SERIALIZATION}' z:Id='r'>{content}</r>");
    let shared = "<a z:Id='2'>Köln</a><b z:Ref='2' xsi:nil='true'/><c z:Id='3' z:Size='1'><d z:Ref='r'/></c>";
    assert_eq!(json(&body(shared)), "{'a':'Köln','b':'Köln','c':{'d':null}}");
    assert!(error(body("<a z:Ref='9'/>").as_bytes()).ends_with("names no earlier element"));
    for copies in [1, 4] {
        let link = |id: usize| format!("<a z:Id='{}'>{}</a>", id + 1, format!("<b z:Ref='{id}'/>").repeat(copies));
        let chain = format!("<a z:Id='0'/>{}", (0..70).map(link).collect::<String>());
        assert!(error(body(&chain).as_bytes()).contains("references may expand"));
    }
}

#[test]
fn the_root_is_always_an_object() {
    assert_eq!(json("<?xml version=\"1.0\"?>\r\n<string>tea</string>\r\n"), "{'value':'tea'}");
    assert_eq!(json("<string />"), "{'value':''}");
    assert_eq!(json(&format!(r#"<int {NAMESPACES} xsi:nil="true" />"#)), "{'value':null}");
    assert_eq!(json(r#"<Invoice id="7" to="x"><to>Ann</to></Invoice>"#), "{'id':7,'to':'Ann'}");
}

#[test]
fn namespaces_matter_only_for_nil_and_types() {
    let table = [
        (r#"<a xsi:nil="true" /><b xsi:nil="1" c="d" /><e xsi:nil="false">1</e>"#, "{'a':null,'b':null,'e':1}"),
        (r#"<a i:nil="true" xmlns:i="http://www.w3.org/2001/XMLSchema-instance" />"#, "{'a':null}"),
        (r#"<a xsi:nil="true" xmlns:xsi="urn:other">1</a>"#, "{'a':{'nil':'true','value':1}}"),
        (r#"<a xsi:type="xsd:int">5</a><b xml:space="preserve"> </b>"#, "{'a':5,'b':' '}"),
        (r#"<Payment xsi:type="Card"><Last>4242</Last></Payment>"#, "{'Payment':{'Last':4242,'type':'Card'}}"),
        (r#"<a xmlns="urn:shop">1</a><s:b xmlns:s="urn:shop" s:c="2" />"#, "{'a':1,'b':{'c':2,'value':''}}"),
    ];
    for (content, expected) in table {
        assert_eq!(members(content), expected, "{content}");
    }
}

#[test]
fn references_are_resolved_and_line_ends_normalized() {
    let table = [
        ("<a>Fish &amp; &lt;chips&gt; &quot;&apos;</a>", r"{'a':'Fish & <chips> \'''}"),
        ("<a>&#246;&#x1F600;&#x1;</a>", r"{'a':'ö😀\u0001'}"),
        ("<a>one\r\ntwo&#xD;&#xA;three</a>", r"{'a':'one\ntwo\r\nthree'}"),
        ("<a><![CDATA[<b> &amp; ]]>c</a>", "{'a':'<b> &amp; c'}"),
        ("<a>1<!-- not --><?nor this?>2</a>", "{'a':12}"),
        ("<a b='x&#xA;y\r\nz &amp;'>\\</a>", r"{'a':{'b':'x\ny z &','value':'\\'}}"),
    ];
    for (content, expected) in table {
        assert_eq!(members(content), expected, "{content}");
    }
}

#[test]
fn the_bytes_decide_the_encoding() {
    for declared in ["utf-8", "utf-16", "windows-1252"] {
        for mark in ["", "\u{feff}"] {
            let text = format!("{mark}<?xml version=\"1.0\" encoding=\"{declared}\"?>\r\n<a><Größe>😀</Größe></a>");
            let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
            for body in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), text.as_bytes().to_vec()] {
                assert_eq!(xml_to_json(&body).unwrap(), r#"{"Größe":"😀"}"#);
            }
        }
    }
    assert!(error(b"<a>\nK\xf6ln</a>").starts_with("line 2, column 2: this is neither UTF-8 nor UTF-16"));
}

#[test]
fn malformed_xml_is_refused_with_its_position() {
    let table = [
        ("", "line 1, column 1: there is no root element"),
        (r#"{"id": 1}"#, "line 1, column 1: this text is outside the root element"),
        ("<a/>\n<b/>", "line 2, column 1: this is a second root element"),
        ("<a>\n<ö>1", "line 2, column 5: <ö> has no end tag"),
        ("<a>\n <b></c></a>", "line 2, column 5: "),
        ("<a>x & y</a>", "line 1, column 6: "),
        ("<a>&nbsp;</a>", "line 1, column 4: the entity \"nbsp\" is unknown"),
        ("<a>&#xD800;</a>", "line 1, column 4: "),
        ("<a>1 <2 /></a>", "line 1, column 6: \"2\" is not a name"),
        ("<a b='1' b='2'/>", "line 1, column 1: an attribute of <a> is malformed or repeated"),
        ("<a b=1/>", "line 1, column 1: an attribute of <a> is malformed or repeated"),
        ("<a xsi:nil='true'/>", "line 1, column 1: the prefix \"xsi\" is not declared"),
        ("\n<!DOCTYPE a [<!ENTITY b 'c'>]><a>&b;</a>", "line 2, column 1: a DTD is not allowed"),
    ];
    for (body, expected) in table {
        let error = error(body.as_bytes());
        assert!(error.starts_with(expected), "{body}: {error}");
    }
    let nested = |levels| "<a>".repeat(levels) + "</a>".repeat(levels).as_str();
    assert!(xml_to_json(nested(64).as_bytes()).is_ok());
    assert_eq!(error(nested(65).as_bytes()), "line 1, column 193: elements may be nested at most 64 levels deep");
}
